//! The table of administrative calls, with one row for each call of `admin.proto`.
//!
//! The methods of [`AdminHandle`] and the gRPC service are generated from it, so a call without a complete row does
//! not compile. [`dispatch`] enforces the rows.

use futures::future::BoxFuture;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use replicamq_proto::archive::v1 as archive;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::Role::{Admin, Monitor, Operator};
use super::audit::Object::Touched as TOUCHED;
use super::audit::{denials, dry_run, once, view};
use super::dispatch::Does::{Changes, Reads, Replays, Sends, Views};
use super::dispatch::Place::{Master, MasterUnlessLocal, Receiver, SiteMaster};
use super::dispatch::{ANYONE, Call, Row, dispatch};
use super::forward::Received;
use super::forward::Timeout::{self, Long, Quick, Reload, Site, Slow};
use super::touched::{self, address, any, durable, filtered, named, named_or, none, session};
use super::{
    AdminError, AdminHandle, backup, definitions, handover, inspect, operate, reload, site,
    transactions,
};

/// Passes the table to the macro `$then`.
///
/// A row begins with the name in `admin.proto`, the public method, the method that answers, and their types. Its
/// columns follow in brackets, as expressions of the request `it`: see [`Row`] and [`Call::TIMEOUT`].
macro_rules! calls {
    ($then:ident) => {
        $then! {
            |admin, it|
            // [what it does, lowest role, destinations, where it is answered, timeout, audit line]

            // The node and its cluster.
            Status status visible_status(wire::StatusRequest) -> wire::StatusResponse
                [Views, Monitor, filtered(), Receiver, Quick, view()]
            Health health own_health(wire::HealthRequest) -> wire::HealthResponse
                [Views, ANYONE, none(), Receiver, Quick, view()]
            History history own_history(wire::HistoryRequest) -> wire::HistoryResponse
                [Views, Monitor, named_or(any(), &it.kind, &it.name), Receiver, Quick, view()]
            CopyHistory copy_history own_copy_history(wire::CopyHistoryRequest) -> wire::CopyHistoryResponse
                [Views, Monitor, any(), Receiver, Quick, view()]
            Totals totals visible_totals(wire::TotalsRequest) -> wire::BrokerTotals
                [Views, Monitor, filtered(), Master, Slow, view()]
            Reload reload own_reload(wire::ReloadRequest) -> wire::ReloadResponse
                [Changes, Admin, none(), Receiver, Reload, reload::audit(*it)]
            Transfer transfer own_transfer(wire::TransferRequest) -> wire::TransferResponse
                [if it.dry_run { Views } else { Changes }, if it.dry_run { Monitor } else { Admin }, none(),
                 MasterUnlessLocal(|it| &mut it.local), Quick, if it.dry_run { view() } else { handover::audit(&it.to) }]
            HandOver hand_over own_hand_over(wire::HandOverRequest) -> wire::HandOverResponse
                [Changes, Admin, none(), Master, Long, handover::audit(&it.to)]
            ChangeSite change_site own_change_site(wire::ChangeSiteRequest) -> wire::ChangeSiteResponse
                [Changes, Admin, none(), SiteMaster, Site, site::audit(admin, site::action_name(it.action()), it)]
            ForceSwitchover force_switchover own_force_switchover(wire::ChangeSiteRequest) -> wire::ChangeSiteResponse
                [Changes, Admin, none(), SiteMaster, Site, site::audit(admin, "force switchover", it)]
            YieldSite yield_site own_yield_site(wire::ChangeSiteRequest) -> wire::ChangeSiteResponse
                [Changes, Admin, none(), SiteMaster, Site, site::audit(admin, "yield site", it)]
            Network network own_network(wire::NetworkRequest) -> wire::NetworkStatus
                [Views, Monitor, any(), Master, Slow, view()]
            ReleasePeer release_peer own_release_peer(wire::ReleasePeerRequest) -> wire::Affected
                [Changes, Admin, any(), Master, Slow, once("release peer", &*it.broker, |done| done.count)]

            // Destinations.
            Destinations destinations own_destinations(wire::DestinationsRequest) -> wire::DestinationsResponse
                [Views, Monitor, filtered(), MasterUnlessLocal(|it| &mut it.local), Quick, view()]
            ListDestinations list_destinations own_list_destinations(wire::ListDestinationsRequest) -> wire::ListDestinationsResponse
                [Views, Monitor, filtered(), Master, Slow, view()]
            GetDestination get_destination visible_destination(wire::DestinationRequest) -> wire::DestinationDetail
                [Views, Monitor, named(&it.kind, &it.name), Master, Slow, view()]
            ListManaged list_managed own_list_managed(wire::ListManagedRequest) -> wire::ListDestinationsResponse
                [Views, Monitor, filtered(), Master, Slow, view()]
            GetManaged get_managed own_get_managed(wire::DestinationRequest) -> wire::DestinationStatus
                [Views, Monitor, named(&it.kind, &it.name), Master, Slow, view()]
            CreateDestination create_destination own_create_destination(wire::DestinationRequest) -> wire::Affected
                [Changes, Operator, named(&it.kind, &it.name), Master, Slow, once("create destination", TOUCHED, |done| done.count)]
            DeleteDestination delete_destination own_delete_destination(wire::DestinationRequest) -> wire::Affected
                [Changes, Admin, named(&it.kind, &it.name), Master, Slow, once("delete destination", TOUCHED, |done| done.count)]
            Operate operate own_operate(wire::OperateRequest) -> wire::OperateResponse
                [if it.dry_run { Views } else { Changes }, operate::role(it), touched::operated(it),
                 MasterUnlessLocal(|it| &mut it.local), Quick, operate::audit(it)]
            ResetStatistics reset_statistics own_reset_statistics(wire::ResetStatisticsRequest) -> wire::Affected
                [Changes, Operator, touched::statistics(it), Master, Slow,
                 once("reset statistics", format!("{} {}", it.kind, it.name), |done| done.count)]
            // The name of a group is a header of its messages.
            ListGroups list_groups own_list_groups(wire::DestinationRequest) -> wire::ListGroupsResponse
                [Reads, Monitor, named(&it.kind, &it.name), Master, Slow, view()]
            ListWaitingGroups list_waiting_groups own_list_waiting_groups(wire::DestinationRequest) -> wire::ListWaitingGroupsResponse
                [Reads, Monitor, named(&it.kind, &it.name), Master, Slow, view()]
            RemoveGroups remove_groups own_remove_groups(wire::RemoveGroupsRequest) -> wire::Affected
                [Changes, Operator, named(&it.kind, &it.name), Master, Slow, once("remove message groups", TOUCHED, |done| done.count)]

            // Messages.
            Browse browse own_browse(wire::BrowseRequest) -> wire::BrowseResponse
                [Reads, Monitor, address(&it.queue), Master, Slow, view()]
            BrowseTopic browse_topic own_browse_topic(wire::BrowseTopicRequest) -> wire::BrowseResponse
                [Reads, Monitor, touched::browsed_topic(it), Master, Slow, view()]
            GetMessage get_message own_get_message(wire::GetMessageRequest) -> wire::MessageDetail
                [Reads, Monitor, it.message.as_ref().map_or_else(any, touched::located), Master, Slow, view()]
            ReadBody read_body own_read_body(wire::MessageLocator) -> super::inspect::BodyStream
                [Reads, Operator, touched::located(it), Master, Slow, denials("read a message body", &*it.name)]
            FindMessage find_message own_find_message(wire::FindMessageRequest) -> wire::FindMessageResponse
                [Reads, Monitor, filtered(), Master, Slow, view()]
            DeadLetters dead_letters own_dead_letters(wire::DeadLettersRequest) -> wire::DeadLettersResponse
                [Reads, Monitor, address(&it.queue), Master, Slow, view()]
            Send send own_send(wire::SendRequest) -> wire::SendResponse
                [Sends, Operator, named(&it.kind, &it.name), Master, Slow, once("send", TOUCHED, |_| 1)]
            ListScheduled list_scheduled own_list_scheduled(wire::ListScheduledRequest) -> wire::ListScheduledResponse
                [Views, Monitor, filtered(), Master, Slow, view()]
            DeleteScheduled delete_scheduled own_delete_scheduled(wire::DeleteScheduledRequest) -> wire::Affected
                [Changes, Operator, if it.all { any() } else { touched::job(&it.id) }, Master, Slow,
                 once("delete scheduled", TOUCHED, |done| done.count)]
            Transactions transactions own_transactions(wire::TransactionsRequest) -> wire::TransactionsResponse
                [if it.xid.is_empty() { Views } else { Changes }, if it.xid.is_empty() { Monitor } else { Admin }, any(),
                 MasterUnlessLocal(|it| &mut it.local), Quick, transactions::audit(it)]

            // Clients.
            ListConnections list_connections own_list_connections(wire::ListConnectionsRequest) -> wire::ListConnectionsResponse
                [Views, Monitor, filtered(), Master, Slow, view()]
            CloseConnection close_connection own_close_connection(wire::CloseConnectionRequest) -> wire::Affected
                [Changes, Operator, touched::connection(it.id), Master, Slow, once("close connection", TOUCHED, |done| done.count)]
            ListConsumers list_consumers own_list_consumers(wire::ListConsumersRequest) -> wire::ListConsumersResponse
                [Views, Monitor, named_or(filtered(), &it.kind, &it.name), Master, Slow, view()]
            ListProducers list_producers own_list_producers(wire::ListProducersRequest) -> wire::ListProducersResponse
                [Views, Monitor, filtered(), Master, Slow, view()]

            // Durable subscriptions.
            Durables durables own_durables(wire::DurablesRequest) -> wire::DurablesResponse
                [Views, Monitor, filtered(), MasterUnlessLocal(|it| &mut it.local), Quick, view()]
            ListDurables list_durables own_list_durables(wire::ListDurablesRequest) -> wire::ListDurablesResponse
                [Views, Monitor, filtered(), Master, Slow, view()]
            CreateDurable create_durable own_create_durable(wire::CreateDurableRequest) -> wire::Affected
                [Changes, Operator, named("topic", touched::topic_name(&it.topic)), Master, Slow,
                 once("create durable subscription", format!("{}:{}", it.client_id, it.name), |done| done.count)]
            BrowseDurable browse_durable own_browse_durable(wire::BrowseDurableRequest) -> wire::BrowseDurableResponse
                [Reads, Monitor, durable(&it.client_id, &it.name), Master, Slow, view()]
            PurgeDurable purge_durable own_purge_durable(wire::PurgeDurableRequest) -> wire::PurgeDurableResponse
                [Changes, Operator, durable(&it.client_id, &it.name), Master, Slow,
                 once("purge durable subscription", dry_run(it.dry_run, &inspect::purge_target(it)), |done| done.count)]
            RemoveDurableMessage remove_durable_message own_remove_durable_message(wire::RemoveDurableMessageRequest) -> wire::Affected
                [Changes, Operator, durable(&it.client_id, &it.name), Master, Slow,
                 once("delete messages", format!("{} of {}:{}", it.id, it.client_id, it.name), |done| done.count)]

            // MQTT.
            ListMqttSessions list_mqtt_sessions own_list_mqtt_sessions(wire::ListMqttSessionsRequest) -> wire::ListMqttSessionsResponse
                [Views, Monitor, filtered(), Master, Slow, view()]
            DeleteMqttSession delete_mqtt_session own_delete_mqtt_session(wire::DeleteMqttSessionRequest) -> wire::Affected
                [Changes, Admin, session(&it.client_id), Master, Slow, once("delete MQTT session", TOUCHED, |done| done.count)]
            DeleteMqttSubscription delete_mqtt_subscription own_delete_mqtt_subscription(wire::DeleteMqttSubscriptionRequest) -> wire::Affected
                [Changes, Admin, session(&it.client_id), Master, Slow,
                 once("delete durable subscription", format!("{} of {}", it.filter, it.client_id), |done| done.count)]
            ListRetained list_retained own_list_retained(wire::ListRetainedRequest) -> wire::ListRetainedResponse
                [Reads, Monitor, filtered(), Master, Slow, view()]
            DeleteRetained delete_retained own_delete_retained(wire::DeleteRetainedRequest) -> wire::Affected
                [Changes, Operator, inspect::retained_name(it).map_or_else(|_| any(), |name| named("topic", &name)), Master, Slow,
                 once("delete retained", format!("{}{}", it.topic, it.name), |done| done.count)]

            // The history of messages.
            ListHistories list_histories own_list_histories(wire::ListHistoriesRequest) -> wire::ListHistoriesResponse
                [Views, Monitor, filtered(), Master, Slow, view()]
            Restorable restorable own_restorable(wire::RestorableRequest) -> wire::RestorableResponse
                [Views, Monitor, touched::restorable(it), Master, Slow, view()]
            ListHistory list_history own_list_history(wire::ListHistoryRequest) -> wire::ListHistoryResponse
                [Reads, Monitor, touched::history(it.filter.as_ref(), ""), Master, Slow, view()]
            ReplayHistory replay_history own_replay_history(wire::ChangeHistoryRequest) -> wire::ChangeHistoryResponse
                [Replays, Operator, touched::history(it.filter.as_ref(), if it.dry_run { "" } else { &it.to }), Master, Slow,
                 inspect::history_audit("replay history", it)]
            EraseHistory erase_history own_erase_history(wire::ChangeHistoryRequest) -> wire::ChangeHistoryResponse
                [Changes, Admin, touched::history(it.filter.as_ref(), ""), Master, Slow, inspect::history_audit("erase history", it)]

            // Backups, exports and imports.
            Backup backup own_backup(wire::BackupRequest) -> super::backup::BackupStream
                [Reads, Admin, any(), Master, Slow, backup::audit()]
            ListTargets list_targets own_list_targets(archive::ListTargetsRequest) -> archive::ListTargetsResponse
                [Reads, Admin, any(), Master, Slow, denials("export", "the list of destinations")]
            Export export own_export(archive::ExportRequest) -> archive::ExportResponse
                [Reads, Admin, touched::archived(it.target.as_ref()), Master, Slow, inspect::export_audit(it)]
            ExportBody export_body own_export_body(archive::ExportBodyRequest) -> archive::ExportBodyResponse
                [Reads, Admin, any(), Master, Slow, denials("export", "a message body")]
            Import import own_import(archive::ImportRequest) -> archive::ImportResponse
                [Sends, Admin, touched::archived(it.target.as_ref()), Master, Slow, inspect::import_audit(it)]
            ImportBody import_body own_import_body(archive::ImportBodyRequest) -> archive::ImportBodyResponse
                [Sends, Admin, any(), Master, Slow, denials("import", "a message body")]

            // Users, rules and policies.
            Explain explain own_explain(wire::ExplainRequest) -> wire::Explanation
                [Views, Admin, address(&it.destination), Master, Slow, denials("explain", &*it.destination)]
            GetDefinitions get_definitions own_get_definitions(wire::GetDefinitionsRequest) -> wire::GetDefinitionsResponse
                [Views, Admin, any(), Master, Slow, denials("view definitions", "all")]
            ListDefinitions list_definitions own_list_definitions(wire::ListDefinitionsRequest) -> wire::ListDefinitionsResponse
                [Views, if definitions::calls::is_public(&it.kind) { Monitor } else { Admin }, any(), Master, Slow,
                 denials("view definitions", &*it.kind)]
            ListPreviousLogins list_previous_logins own_list_previous_logins(wire::ListPreviousLoginsRequest) -> wire::ListPreviousLoginsResponse
                [Views, Admin, none(), Receiver, Quick, denials("list logins", &*it.user)]
            FollowDefinitions follow_definitions own_follow_definitions(wire::FollowDefinitionsRequest) -> wire::FollowDefinitionsResponse
                [Views, Admin, any(), Receiver, Slow, denials("fetch", "the definitions")]
            ApplyDefinitions apply_definitions own_apply_definitions(wire::ApplyDefinitionsRequest) -> wire::DefinitionsUpdate
                [Changes, Admin, any(), Master, Long,
                 once("apply definitions", dry_run(it.dry_run, &it.file_name), |done| done.changes.len() as u64)]
            EditDefinition edit_definition own_edit_definition(wire::EditDefinitionRequest) -> wire::DefinitionsUpdate
                [Changes, Admin, any(), Master, Slow,
                 once("edit definition", dry_run(it.dry_run, &format!("{} {}", it.kind, it.name)), |done| done.changes.len() as u64)]
            RestoreDefinitions restore_definitions own_restore_definitions(wire::RestoreDefinitionsRequest) -> wire::DefinitionsUpdate
                [Changes, Admin, any(), Master, Slow,
                 once("restore definitions", dry_run(it.dry_run, &format!("version {}", it.version)), |done| done.changes.len() as u64)]
            AdoptDefinitions adopt_definitions own_adopt_definitions(wire::AdoptDefinitionsRequest) -> wire::DefinitionsUpdate
                [Changes, Admin, any(), Master, Long,
                 once("adopt definitions", dry_run(it.dry_run, "the master's files"), |done| done.changes.len() as u64)]
        }
    };
}
pub(super) use calls;

macro_rules! define {
    (|$admin:ident, $it:ident| $($call:ident $name:ident $own:ident($request:ty) -> $response:ty
        [$does:expr, $role:expr, $touches:expr, $place:expr, $timeout:expr, $audit:expr])+) => {
        /// A type for each call.
        pub(super) mod rpc {
            $(pub(in crate::admin) struct $call;)+
        }

        $(impl Call for rpc::$call {
            type Request = $request;
            type Response = $response;

            const TIMEOUT: Timeout = $timeout;

            fn row($admin: &AdminHandle, $it: &$request) -> Row<Self> {
                let _ = ($admin, $it);
                Row { does: $does, role: $role.into(), touches: $touches, place: $place, audit: $audit }
            }

            fn answer<'a>(admin: &'a AdminHandle, request: &'a $request) -> BoxFuture<'a, Result<$response, AdminError>> {
                Box::pin(admin.$own(request))
            }

            fn send(mut client: AdminClient<Channel>, request: Request<$request>) -> BoxFuture<'static, Result<$response, Status>> {
                Box::pin(async move { Ok(client.$name(request).await?.into_inner().received()) })
            }
        })+

        impl AdminHandle {$(
            #[doc = concat!("The call `", stringify!($call), "` in `admin.proto`.")]
            pub fn $name(&self, request: $request) -> BoxFuture<'_, Result<$response, AdminError>> {
                dispatch::<rpc::$call>(self, request)
            }
        )+}

        /// Whether the call of this name admits an empty request from a caller without a role.
        pub(super) fn is_public(admin: &AdminHandle, name: &str) -> bool {
            match name {
                $(stringify!($call) => rpc::$call::row(admin, &<$request>::default()).role.is_none(),)+
                _ => false,
            }
        }
    };
}
calls!(define);
