/** The deadline of an ordinary ask. */
export const ASK = { timeoutMs: 5_000 };
/** For an ask whose handler may wait for the database or for other actors. */
export const SLOW_ASK = { timeoutMs: 10_000 };
/** For an ask that a router forwards to another coordinator. It ends before the caller's own `ASK`. */
export const FORWARDED_ASK = { timeoutMs: 3_000 };
