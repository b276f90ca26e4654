//! Raw API requests to one node, without retries or leader discovery.

use http::Method;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::http::{Http, Response};

/// The HTTP API of one node.
#[derive(Clone, Debug)]
pub struct Api {
    http: Http,
    url: String,
}

impl Cluster {
    /// The HTTP API of a node.
    #[must_use]
    pub fn api(&self, id: u64) -> Api {
        Api {
            http: self.http().clone(),
            url: self.node(id).url(),
        }
    }
}

impl Api {
    /// `GET`.
    pub async fn get(&self, path: &str) -> Response {
        self.http.get(&self.url_of(path)).await
    }

    /// `POST`.
    pub async fn post(&self, path: &str, body: &Value) -> Response {
        self.http.post(&self.url_of(path), body).await
    }

    /// `PUT`.
    pub async fn put(&self, path: &str, body: &Value) -> Response {
        self.http.put(&self.url_of(path), body).await
    }

    /// A `PUT` that must succeed.
    pub async fn must_put(&self, path: &str, body: &Value) {
        let response = self.put(path, body).await;
        let succeeded = response.status.is_success();
        assert!(succeeded, "{path}: {} {}", response.status, response.json);
    }

    /// A `DELETE` that must succeed.
    pub async fn must_delete(&self, path: &str) {
        let response = self
            .http
            .request(Method::DELETE, &self.url_of(path))
            .send()
            .await;
        let succeeded = response.status.is_success();
        assert!(succeeded, "{path}: {} {}", response.status, response.json);
    }

    /// Submits a job that the caller executes, with a lease of one hour.
    pub async fn submit_by_caller(&self, id: &str, event: &str) -> Response {
        let body = json!({"id": id, "event": event, "executor": "caller", "lease_s": 3_600});
        self.post("/v1/jobs", &body).await
    }

    /// Posts to a job's subresource, such as `started`, `completed` or `cancel`.
    pub async fn post_job(&self, job: &str, action: &str, body: &Value) -> Response {
        self.post(&format!("/v1/jobs/{job}/{action}"), body).await
    }

    /// Like [`Api::post_job`], but must succeed.
    pub async fn must_post_job(&self, job: &str, action: &str, body: &Value) {
        let response = self.post_job(job, action, body).await;
        assert_eq!(response.status, 200, "{job} {action}: {}", response.json);
    }

    /// The [`job_status`] of a job that must exist.
    pub async fn job_status(&self, job: &str) -> String {
        let response = self.get(&format!("/v1/jobs/{job}")).await;
        assert_eq!(response.status, 200, "{job}: {}", response.json);
        job_status(&response.json)
    }

    /// The [`job_status`] of each job.
    pub async fn job_statuses(&self, jobs: &[&str]) -> Vec<String> {
        let mut job_statuses = Vec::new();
        for job in jobs {
            job_statuses.push(self.job_status(job).await);
        }
        job_statuses
    }

    /// The numbers of running and waiting jobs in a pool that must exist.
    pub async fn running_and_waiting(&self, pool: &str) -> (u64, u64) {
        let response = self.get(&format!("/v1/pools/{pool}")).await;
        let number = |field: &str| response.json[field].as_u64();
        let numbers = number("running").zip(number("waiting"));
        numbers.unwrap_or_else(|| panic!("{pool}: {}", response.json))
    }

    /// The starts that a window or bucket has used, or 0 if it is not open.
    pub async fn quota_used(&self, window: &str) -> u64 {
        let response = self.get("/v1/windows").await;
        let items = response.json["items"].as_array();
        let mut items = items.unwrap_or_else(|| panic!("{}", response.json)).iter();
        items.find(|item| item["id"] == window).map_or(0, |window| {
            let number = |field: &str| window[field].as_u64().unwrap_or_default();
            if window["style"] == "token_bucket" {
                number("max") - number("count")
            } else {
                number("count")
            }
        })
    }

    /// Sends one worker poll.
    pub async fn poll(&self, worker: &str, body: &Value) -> Response {
        self.post(&format!("/v1/servers/{worker}/poll"), body).await
    }

    fn url_of(&self, path: &str) -> String {
        format!("{}{path}", self.url)
    }
}

/// Summarizes a job as `queued`, `starting#ATTEMPT`, `active#ATTEMPT`, `complete:CODE` or
/// `aborted:REASON`.
#[must_use]
pub fn job_status(job: &Value) -> String {
    let text = |field: &str| job[field].as_str().unwrap_or_default().to_owned();
    match text("state").as_str() {
        state @ ("starting" | "active") => format!("{state}#{}", job["attempt"]),
        "complete" => format!("complete:{}", job["code"]),
        "aborted" => format!("aborted:{}", text("reason")),
        state => state.to_owned(),
    }
}
