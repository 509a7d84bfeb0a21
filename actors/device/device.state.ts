/**
 * A device, as the grid sees it.
 *
 *   enrolled ──first session──▶ present
 *   present ──session ended──▶ absent ──session──▶ present
 *   present ⇄ draining            by an operator: it gets no new work, and finishes or releases the rest within a grace period
 *                                 The drain is stored apart from the state, so `draining` replaces `present` in every later session.
 *   any ──operator──▶ revoked     its key is refused from then on
 *
 * Its session has states of its own: live ⇄ suspended (the socket is lost, the session may be resumed) ──▶ ended.
 * While suspended for SUSPECT_MS or longer its attempts are suspect: another device may be leased the same shard. That leaves time for several
 * reconnections. Completions have their own timeout (open-generations.ts).
 */
export const SUSPECT_MS = 150;

/** Lease of a session: agents send a heartbeat every second while they hold attempts, and every 15 s otherwise. */
export const BUSY_LEASE_MS = 5_000;
export const IDLE_LEASE_MS = 45_000;
