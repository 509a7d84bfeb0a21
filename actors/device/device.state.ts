/**
 * A device, as the grid sees it.
 *
 *   enrolled ──first session──▶ present
 *   present ──session ended──▶ absent ──session──▶ present
 *   present ⇄ draining            by people: it gets nothing new, finishes within a grace or gives back, and says when it is empty
 *   any ──by people──▶ revoked    its key is worth nothing from then on
 *
 * Its session has states of its own: live ⇄ suspended (the socket is lost, the session may be resumed) ──▶ ended.
 * While suspended for SUSPECT_MS or longer its attempts are suspect: another device may be leased the same shard. That leaves time for several tries
 * of its agent to connect again. Answers of models, which somebody reads, wait as long as each can bear (open-generations.ts).
 */
export const SUSPECT_MS = 150;

/** Lease of a session: agents send a heartbeat every second while they hold attempts, and every 15 s otherwise. */
export const BUSY_LEASE_MS = 5_000;
export const IDLE_LEASE_MS = 45_000;
