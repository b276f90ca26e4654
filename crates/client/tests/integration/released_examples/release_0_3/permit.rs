//! Runs code under a limit that all processes share: two at a time and ten per minute. With
//! `fermata dev` running, start several copies:
//!
//! ```sh
//! cargo run -p fermata-client --example permit
//! ```

use std::error::Error;
use std::time::Duration;

use fermata_client::api::limits::{JobLimit, QueueLimit};
use fermata_client::permit::CODE_WITHDRAWN;
use fermata_client::{AcquireError, Client};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = std::env::var("FERMATA_URL").unwrap_or_else(|_| "http://127.0.0.1:7400".to_owned());
    let client = Client::connect(url.split(','))?;
    let request = client
        .submit_ad_hoc()
        .limit(JobLimit::new(2).with_rate(10, 60).with_cap_key("example"))
        .limit(QueueLimit::new(100))
        .permit()
        .timeout(Duration::from_secs(120));

    let mut permit = match request.acquire().await {
        Ok(permit) => permit,
        Err(error @ (AcquireError::NotPermitted(_) | AcquireError::TimedOut { .. })) => {
            println!("not now: {error}");
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    println!("permitted, as job {}", permit.started_job().id);
    tokio::select! {
        () = call_vendor() => {
            permit.finish(0).send().await?;
            println!("done");
        }
        // The job was cancelled or its lease is expiring.
        stop = permit.must_stop() => {
            println!("stopped in time: {stop:?}");
            // A permit that is dropped at exit would keep its slot until the lease expires.
            permit.finish(CODE_WITHDRAWN).send().await?;
        }
    }
    Ok(())
}

/// The rate-limited work.
async fn call_vendor() {
    tokio::time::sleep(Duration::from_secs(3)).await;
}
