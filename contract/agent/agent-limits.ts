/**
 * The link limits that differ for agents, in milliseconds.
 *
 * An agent retries a dropped connection within 30 ms, because a client may be reading its completion. After a coordinator outage, it
 * reconnects within 750 ms of the coordinator's return.
 */
export const AGENT_LINK_LIMITS = { deadAfterMs: 2_500, backoffMinMs: 20, backoffMaxMs: 500 } as const;

/**
 * The limits on the coordinator's side. An agent with work sends a heartbeat every second, and has over a second more to answer a ping.
 * Including the wait for a reconnection and the new lease, a silent agent's work is leased again after 2.5 s, which leaves 0.5 s for a busy
 * grid.
 */
export const GRID_LINK_LIMITS = { ...AGENT_LINK_LIMITS, deadAfterMs: 2_200 } as const;
