import { sql } from 'kysely';

const MARK = '/* prepared */';
/** The most prepared statements of one connection. Further texts run unprepared. */
const MAX_STATEMENTS = 200;
/** Plans are discarded after this many runs. One made for a small table would otherwise scan it until the next ANALYZE. */
const RUNS_PER_PLAN = 200;

/**
 * Marks a short statement that a client waits for, so that each connection parses and plans it once. Its values must be parameters, and it
 * must name the table columns that it returns, because a migration may add some.
 */
export const PREPARED = sql.raw(MARK);

/** The part of `pg`'s client that is used here. */
interface Client {
  query(statement: unknown, ...rest: unknown[]): Promise<unknown>;
}

/** From now on the connection prepares marked statements. It must have a session of its own, which a pooler does not give. */
export function prepareMarked(client: Client): void {
  const query = client.query.bind(client);
  const names = new Map<string, string>();
  let runs = 0;
  client.query = (text, ...rest) => {
    if (typeof text !== 'string' || !text.includes(MARK)) return query(text, ...rest);
    if (!names.has(text) && names.size < MAX_STATEMENTS) names.set(text, `corpgrid_${names.size}`);
    // If this fails, so does the statement behind it.
    if ((runs += 1) % RUNS_PER_PLAN === 0) query('discard plans').catch(() => {});
    return query({ name: names.get(text), text }, ...rest);
  };
}
