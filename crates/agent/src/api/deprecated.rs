//! Former names of metrics and of fields in answers. The agent serves them beside the current ones.

use serde_json::Value;

/// The name that a metric had in an earlier release.
pub(crate) fn former_metric(name: &str) -> Option<&'static str> {
    Some(match name {
        "tidings_branches_retransmitted_total" => "tidings_branches_again_total",
        "tidings_bytes_gossip_total" => "tidings_bytes_rumours_total",
        "tidings_entries_ignored_total" => "tidings_entries_unheard_of_total",
        "tidings_entries_removed_by_resync_total" => "tidings_entries_given_up_total",
        "tidings_entry_updates_sent_total" => "tidings_rumours_state_sent_total",
        "tidings_event_updates_sent_total" => "tidings_rumours_event_sent_total",
        "tidings_flaps_not_forwarded_total" => "tidings_flaps_untold_total",
        "tidings_gc_passes_total" => "tidings_forget_passes_total",
        "tidings_gc_passes_abandoned_total" => "tidings_forget_passes_given_up_total",
        "tidings_gc_requests_total" => "tidings_forget_questions_total",
        "tidings_member_syncs_total" => "tidings_member_sessions_total",
        "tidings_member_updates_sent_total" => "tidings_rumours_member_sent_total",
        "tidings_own_suspicions_total" => "tidings_doubts_total",
        "tidings_reader_updates_sent_total" => "tidings_readers_told_total",
        "tidings_receipt_requests_refused_total" => "tidings_asks_refused_total",
        "tidings_receipt_requests_sent_total" => "tidings_asks_sent_total",
        "tidings_record_expired_total" => "tidings_record_forgotten_total",
        "tidings_resyncs_total" => "tidings_state_learnt_total",
        "tidings_scrub_repaired_total" => "tidings_scrub_mended_total",
        "tidings_state_syncs_total" => "tidings_state_sessions_total",
        "tidings_suspicions_withheld_total" => "tidings_doubts_kept_total",
        "tidings_sync_bytes_total" => "tidings_session_bytes_total",
        "tidings_sync_entries_received_total" => "tidings_session_entries_received_total",
        "tidings_sync_entries_sent_total" => "tidings_session_entries_sent_total",
        "tidings_sync_records_received_total" => "tidings_session_records_received_total",
        "tidings_sync_records_sent_total" => "tidings_session_records_sent_total",
        "tidings_syncs_digest_total" => "tidings_sessions_digest_total",
        "tidings_syncs_equal_total" => "tidings_sessions_equal_total",
        "tidings_syncs_merkle_total" => "tidings_sessions_merkle_total",
        "tidings_syncs_single_total" => "tidings_sessions_single_total",
        "tidings_syncs_sketch_total" => "tidings_sessions_sketch_total",
        "tidings_tombstones_collected_total" => "tidings_deletes_forgotten_total",
        "tidings_updates_damped_total" => "tidings_rumours_cooled_total",
        "tidings_updates_duplicate_total" => "tidings_rumours_stale_total",
        "tidings_writers_collected_total" => "tidings_writers_forgotten_total",
        "tidings_updates_pending" => "tidings_rumours_waiting",
        _ => return None,
    })
}

/// Adds the former names to the answer of `/v1/tidings/status`.
pub(crate) fn extend_status(status: &mut Value) {
    status["rumours_waiting"] = status["updates_pending"].clone();
    status["timers"]["rumours"] = status["timers"]["gossip"].clone();
    for (_, topic) in status["delays"].as_object_mut().into_iter().flatten() {
        topic["by_session"] = topic["by_sync"].clone();
    }
}
