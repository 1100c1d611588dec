//! Derives the limits of the core from the configuration. The caller measures the machine and the store.

use replicamq_core::{Identity, Limits as CoreLimits, MESSAGE_BYTES_MAX, TimeZone};

use crate::{Config, StoreKind};

/// The values of the core's limits that the runtime determines.
#[derive(Debug)]
pub struct CoreInputs {
    /// The largest message that the store accepts.
    pub message_bytes_max: usize,
    /// The share of `connection_bytes_max` for unacknowledged deliveries.
    pub outstanding_bytes_max: usize,
    /// The share of `connection_bytes_max` for blocked sends.
    pub waiting_memory_bytes: usize,
    pub identity: Identity,
    /// The zone of new cron schedules. `None` is UTC.
    pub time_zone: Option<TimeZone>,
}

/// `memory_bytes` and `capacity` return the sizes of the memory and the store. They are called only for a limit that is
/// a percentage, and are the only source of errors.
pub fn core_limits<E>(
    config: &Config,
    inputs: CoreInputs,
    memory_bytes: impl FnOnce() -> Result<u64, E>,
    capacity: impl Fn() -> Result<u64, E>,
) -> Result<CoreLimits, E> {
    let memory = config.limits.memory_bytes_max.of(memory_bytes)?;
    let half = usize::try_from(memory / 2).unwrap_or(usize::MAX);
    let store_bytes_max = config.limits.store_bytes_max.of(&capacity)?;
    let usual_overdraft = CoreLimits::default().overdraft_bytes_max;
    Ok(CoreLimits {
        overdraft_bytes_max: match config.store {
            StoreKind::Replicated | StoreKind::Shared | StoreKind::Sql => usual_overdraft,
            StoreKind::Memory => usual_overdraft.min(store_bytes_max),
        },
        message_bytes_max: MESSAGE_BYTES_MAX.min(inputs.message_bytes_max),
        connections_max: config.limits.connections_max,
        duplicate_window: config.limits.duplicate_window,
        destinations_max: config.limits.destinations_max,
        durables_max: config.limits.durables_max,
        connection_temporaries_max: config.limits.connection_temporaries_max,
        retained_bytes_max: config.limits.mqtt_retained_bytes_max,
        policies: config.policies.clone(),
        permissions: config.permissions.clone(),
        quotas: config.quotas.clone(),
        populates_user_id: config.populate_jmsx_user_id,
        compatibility: config.compatibility,
        traces: config.otlp_endpoint.is_some(),
        selector_bytes_max: config.limits.selector_bytes_max,
        transaction_sends_max: config.limits.transaction_messages_max,
        transaction_sent_bytes_max: config.limits.transaction_bytes_max,
        transaction_operations_max: config.limits.transaction_acks_max,
        outstanding_bytes_max: inputs.outstanding_bytes_max,
        waiting_memory_bytes: inputs.waiting_memory_bytes,
        identity: Some(inputs.identity),
        time_zone: inputs.time_zone,
        volatile_bytes_max: half,
        volatile_queue_bytes_max: half / 4,
        windows_bytes_max: half,
        store_bytes_max,
        temp_bytes_max: config.limits.temp_bytes_max.of(&capacity)?,
        ..CoreLimits::default()
    })
}
