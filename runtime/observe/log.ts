import { pino } from 'pino';

import type { LogLevel } from './log-levels.ts';

/** A structured logger: fields first, then a message. Keys, tokens and request bodies must never be logged. */
export interface Log {
  debug(fields: object, text: string): void;
  info(fields: object, text: string): void;
  warn(fields: object, text: string): void;
  error(fields: object, text: string): void;
  child(fields: object): Log;
}

/** Writes one JSON object per line to stderr, so that stdout has only a command's output. */
export function createLog(name: string, level: LogLevel): Log {
  return pino(
    {
      name,
      level,
      base: { name },
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: pino.stdSerializers.err },
      redact: ['key', 'token', 'authorization', '*.key', '*.token', '*.authorization'],
    },
    pino.destination({ dest: 2, sync: true }),
  );
}
