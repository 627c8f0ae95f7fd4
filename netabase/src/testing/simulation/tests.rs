use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::{Run, Simulation, fault, note, spawn};
use crate::testing::Random;

fn run(seed: u64, test: impl AsyncFn(Random) -> Result<(), String>) -> Run {
    Simulation::of_seed(seed).runs(test).next().expect("one seed")
}

/// tokio's `watch` wakes its receivers in a random order.
#[test]
fn the_seed_alone_decides_the_order_of_tasks() {
    let order = |seed| {
        let test = async |_| {
            let (sender, order) = (watch::Sender::new(()), Arc::new(Mutex::new(Vec::new())));
            for task in 0..8 {
                let (mut receiver, order) = (sender.subscribe(), Arc::clone(&order));
                drop(spawn(async move { receiver.changed().await.map(|()| order.lock().unwrap().push(task)) }));
            }
            sleep(Duration::from_secs(1)).await;
            sender.send_replace(());
            sleep(Duration::from_secs(1)).await;
            note(format!("{:?}", order.lock().unwrap()));
            Ok(())
        };
        run(seed, test)
    };
    assert_eq!(order(1), order(1));
    assert_ne!(order(1).timeline, order(2).timeline);
    assert_ne!(order(1).trace, order(2).trace);
}

#[test]
fn a_failure_is_reduced_to_the_faults_that_cause_it() {
    let failed = Simulation::of_seed(7).find_failure(async |_| {
        let mut happened = Vec::new();
        for name in ["rain", "spark", "wind", "gas", "snow"] {
            sleep(Duration::from_secs(1)).await;
            happened.extend(fault(name).then_some(name));
        }
        if happened.contains(&"spark") && happened.contains(&"gas") { Err("fire") } else { Ok(()) }
    });
    let report = [
        "    2.000 s  fault 2: spark",
        "    4.000 s  fault 4: gas",
        "seed 7 fails: fire",
        "Repeat it with NETABASE_SEED=7 NETABASE_SKIPPED_FAULTS=1,3,5",
    ];
    assert_eq!(failed.map(|run| run.to_string()), Some(report.join("\n")));
}

#[test]
fn a_panic_of_any_task_and_an_endless_wait_are_failures() {
    let in_task = run(1, async |_| {
        drop(spawn(async { panic!("in a task") }));
        std::future::pending().await
    });
    assert_eq!(in_task.failure.as_deref(), Some("in a task"));
    assert_eq!(run(1, async |_| panic!("in the test")).failure.as_deref(), Some("in the test"));
    let endless = run(1, async |_| std::future::pending().await);
    assert_eq!(endless.failure.as_deref(), Some("the test has not ended after 600s of virtual time"));
}

#[test]
fn time_passes_while_a_task_is_always_ready() {
    let run = run(1, async |_| {
        drop(spawn(std::future::poll_fn(|context| {
            context.waker().wake_by_ref();
            std::task::Poll::<()>::Pending
        })));
        sleep(Duration::from_millis(3)).await;
        Ok(())
    });
    assert_eq!(run.failure, None);
}

#[test]
fn a_busy_loop_of_a_node_is_a_failure() {
    let run = run(1, async |_| {
        let spin = async || loop {
            sleep(Duration::ZERO).await;
        };
        crate::tasks::spawn_thread("node", spin).expect("a simulation needs no thread").ended().await;
        Ok(())
    });
    assert_eq!(run.failure.as_deref(), Some("a task of a node is in a busy loop"));
}
