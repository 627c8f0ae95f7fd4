//! A member that misses writes, and must return although all disks stay half full.

use super::*;

/// In some seeds, it is the dead voter, or one end of the broken link.
const AWAY: usize = 0;
const WRITER: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Absence {
    Short,
    /// It misses more than a sixteenth of the free space, to which the others once pruned their logs.
    Long,
    /// It needs a snapshot, and no disk of the others has room for a copy.
    BeyondTheLogs,
}

impl Absence {
    pub(super) fn draw(random: &mut Random) -> Self {
        match random.below(8) {
            0 => Absence::Long,
            1..=3 => Absence::BeyondTheLogs,
            _ => Absence::Short,
        }
    }

    pub(super) fn tuning(self) -> Tuning {
        match self {
            // All writes before the absence fit into that.
            Absence::BeyondTheLogs => Tuning::default().log_bytes_max(2 << 20),
            Absence::Short | Absence::Long => Tuning::default(),
        }
    }

    fn missed_records(self) -> Vec<Parcel> {
        let count = match self {
            Absence::Short => 3,
            Absence::Long => 120,
            Absence::BeyondTheLogs => 40,
        };
        (2_000..2_000 + count).map(bulky_parcel).collect()
    }

    pub(super) async fn leave_and_return(self, cluster: &mut Cluster<Parcel>, conditions: &Conditions) -> Result<()> {
        cluster.crash(AWAY).await;
        write_everywhere(cluster, conditions).await?;
        let missed = self.missed_records();
        let writer = cluster.node(WRITER);
        for records in missed.chunks(15) {
            writer.put_records(records.to_vec()).await?;
        }
        // The others flush and prune.
        sleep(Duration::from_secs(2) + 4 * conditions.step()).await;

        if self != Absence::BeyondTheLogs {
            // Half of a disk on which no snapshot fits, so only the logs can bring it back.
            cluster.set_disk_size(AWAY, 64 * MIB);
        }
        cluster.restart(AWAY).await?;
        let returned = cluster.node(AWAY);
        for record in &missed {
            while returned.get_record::<Parcel>(record.id).await?.as_ref() != Some(record) {
                write_and_read(&writer).await?;
                sleep(Duration::from_secs(1)).await;
            }
        }

        while returned.status().await?.role != Role::Voter {
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    }
}
