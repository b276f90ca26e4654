//! Waits for the task that acquires a permit.

use tokio::sync::oneshot;

use super::task::PermitTask;
use super::{AcquireError, Permit};

/// The caller's end of a running [`PermitTask`]. Dropping it withdraws the job.
#[derive(Debug)]
pub(super) struct PendingPermit {
    granted: oneshot::Receiver<Result<Permit, AcquireError>>,
    give_up: oneshot::Sender<()>,
}

impl PendingPermit {
    pub(super) fn spawn(task: PermitTask) -> Self {
        let (grant, granted) = oneshot::channel();
        let (give_up, told) = oneshot::channel();
        tokio::spawn(task.run(grant, told));
        Self { granted, give_up }
    }

    pub(super) async fn wait(
        mut self,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, AcquireError> {
        let got = tokio::select! {
            got = &mut self.granted => got,
            () = given_up => {
                // A permit that was just granted is still returned.
                let _ = self.give_up.send(());
                self.granted.await
            }
        };
        let mut permit = got.unwrap_or(Err(AcquireError::ShutDown))?;
        // The caller owns the permit now, so a drop does not mean that it never ran.
        permit.ending = None;
        Ok(permit)
    }
}
