//! Submits a job and waits for it to end. With `fermata dev` running:
//!
//! ```sh
//! cargo run -p fermata-client --example launch -- '{"hello": "world"}'
//! ```

use std::error::Error;
use std::time::Duration;

use fermata_client::Client;
use fermata_client::api::jobs::Wait;
use fermata_client::api::params::Params;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = std::env::var("FERMATA_URL").unwrap_or_else(|_| "http://127.0.0.1:7400".to_owned());
    let params = std::env::args().nth(1).unwrap_or_else(|| "{}".to_owned());
    let client = Client::connect(url.split(','))?;

    // `submit("sync")` would submit a job of an event. The client's own retries are safe; set an
    // `id` to also make it safe to run this program again after a crash.
    let job = client
        .submit_ad_hoc()
        .params(Params::from_json(&params)?)
        .send()
        .await?;
    println!("{} is {:?}", job.id, job.state);

    let job = client
        .wait_for_job(job.id, Wait::End)
        .timeout(Duration::from_secs(60))
        .send()
        .await?;
    println!("{} is {:?}, code {:?}", job.id, job.state, job.code);
    println!("{}", job.description.unwrap_or_default());
    Ok(())
}
