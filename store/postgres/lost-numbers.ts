import { sql } from 'kysely';

/**
 * A condition that is always true, for each statement that allocates fences or the ids of log chunks. A failover that loses commits sets
 * their sequences back, while agents and readers of logs still hold the lost numbers. The first such statement after it moves both far
 * ahead.
 */
export const ADVANCE_SEQUENCES_AFTER_FAILOVER = sql`(select skip_lost_numbers())`;
