//! Three releases of a shop, with migration steps that move its data.
//!
//! Run it with `cargo run -p netabase-examples --bin migrations`. One shop installs each release, and another one skips the second.
//! Both end with the same records. It works in a temporary directory and ends by itself.
//!
//! Each module is the same source file at another time. Your program has only the newest one.

mod release_1;
mod release_2;
mod release_3;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("A shop installs each release.");
    let directory = tempfile::tempdir()?;
    release_1::run(directory.path()).await?;
    release_2::run(directory.path()).await?;
    let report = release_3::run(directory.path()).await?;

    println!("\nAnother shop skips release 2.");
    let directory = tempfile::tempdir()?;
    release_1::run(directory.path()).await?;
    assert_eq!(release_3::run(directory.path()).await?, report);

    assert_eq!(
        report,
        [
            "Ada in London has spent 4200 cents on the orders [1, 3]",
            "Grace in New York has spent 500 cents on the orders [2]"
        ]
    );
    Ok(())
}
