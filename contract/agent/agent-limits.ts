/**
 * Where the link between agent and grid differs from other links. Milliseconds.
 *
 * After a line was cut each agent tries again within 30 ms, as somebody may be reading what it writes; after a coordinator was lost, within three
 * quarters of a second of its return.
 */
export const AGENT_LINK_LIMITS = { deadAfterMs: 2_500, backoffMinMs: 20, backoffMaxMs: 500 } as const;

/**
 * The grid's end of it. An agent that holds work is heard every second, and has as long again and more to answer a ping. With what a suspicion
 * and a new lease take, its work is leased again two and a half seconds after its last word; half a second is left for a grid that is busy.
 */
export const GRID_LINK_LIMITS = { ...AGENT_LINK_LIMITS, deadAfterMs: 2_200 } as const;
