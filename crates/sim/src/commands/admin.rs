//! An admin who manages keys and settings, and acts on the whole cluster.

use std::sync::Arc;

use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Settings};
use fermata_pool::format::TENANT_READS;
use fermata_pool::named_quota::{Quota, QuotaUse};
use fermata_pool::time::Instant;
use sha2::{Digest, Sha256};

use super::client::Client;
use crate::protocol::Request;

/// The keys that the other clients use.
pub(super) const SUBMITTER_KEY: &str = "submitter";
pub(super) const WORKER_KEY: &str = "worker";
const ACTIONS: u64 = 5;
const HOUR_S: u64 = 3_600;

pub(super) fn key(id: &str, role: Role) -> Arc<ApiKey> {
    Arc::new(ApiKey {
        id: id.into(),
        hash: Sha256::digest(id).into(),
        role,
        owner: id.into(),
        limits: role == Role::Submitter,
        ..ApiKey::default()
    })
}

pub(super) async fn set_up(client: &Client) {
    let settings = Box::new(Settings {
        server_timeout_s: 2,
        job_timeout_s: 2,
        ..Settings::default()
    });
    let if_revision = None;
    for command in [
        Command::PutSettings {
            settings,
            if_revision,
        },
        Command::CreateKey(key(SUBMITTER_KEY, Role::Submitter)),
        Command::CreateKey(key(WORKER_KEY, Role::Worker)),
    ] {
        client.commit_audited(command).await;
    }
}

pub(super) async fn run(client: Client) {
    for action in (0..).take_while(|_| client.continues()) {
        client.pause(500..1_500).await;
        match action % ACTIONS {
            0 => lend_quota(&client).await,
            1 => change_settings(&client).await,
            2 => {
                let reset = Command::ResetAll.with(vec![Attribute::KeepBudgets]);
                client.commit_audited(reset).await;
                client.commit_audited(Command::ResetAll).await;
                client.commit_audited(Command::ResetStats).await;
            }
            // The leader's clock is skewed, so this moves the time by up to a few seconds.
            3 => {
                client.user.send(Request::SetTime).await;
            }
            // Only a new leader proposes some commands, and the faults may have brought too few.
            4 if client.user.faults_have_ended() => {
                client.user.send(Request::Transfer).await;
            }
            _ => {}
        }
    }
}

async fn change_settings(client: &Client) {
    let (bytes, seconds) = (client.draw(1..4) << 30, client.draw(1..4) * HOUR_S);
    for command in [
        Command::SetMemoryBudget { bytes },
        Command::SetFailedRetention { seconds },
        Command::RequireKeys(client.one_in(2)),
    ] {
        client.commit_audited(command).await;
    }
}

/// Creates a restricted key and a quota, uses them, and deletes both (S106, S112).
async fn lend_quota(client: &Client) {
    let name = client.new_id();
    let restrictions = Restrictions {
        tenants: Some(vec!["guest".into()]),
        backoff_max_s: Some(1),
        ..Restrictions::default()
    };
    let create_key = Command::CreateKey(key(&name, Role::Submitter));
    let mut take = Box::new(QuotaUse::new(&name));
    take.tenant = Some("guest".into());
    let now = Instant::EPOCH.plus_us(client.user.observer.committed_us());
    let mut attributes = vec![
        Attribute::Restrictions(Arc::new(restrictions)),
        Attribute::ReadsBound,
    ];
    attributes.extend(
        client
            .has_format(TENANT_READS)
            .then_some(Attribute::ReadsTenants),
    );
    for command in [
        create_key.with(attributes),
        Command::put_quota(Quota::new(&name), None, Vec::new(), Vec::new()),
        Command::UseQuota(take).with(vec![Attribute::Key(name.as_str().into())]),
        Command::EndSession {
            key: name.as_str().into(),
            ends_at: now.plus_us(HOUR_S as i64 * 1_000_000),
        },
        Command::RevokeKey {
            key: name.as_str().into(),
        },
        Command::DeleteQuota {
            quota: name.as_str().into(),
            if_revision: None,
        },
    ] {
        // A command may be rejected because an earlier one that it needs was lost.
        client.try_commit(client.audited(command)).await;
    }
}
