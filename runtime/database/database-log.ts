import type { Log } from '#runtime/observe/log.ts';

/** The logger for database events. A pino logger satisfies it. */
export type DatabaseLog = Pick<Log, 'info' | 'warn' | 'error'>;
