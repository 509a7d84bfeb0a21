import { LOG_LEVELS, type LogLevel } from '#runtime/observe/log-levels.ts';
import { createLog, type Log } from '#runtime/observe/log.ts';

import { onOneLine } from './print.ts';

/** Fields that are never logged. */
const SECRET = new Set(['key', 'token', 'authorization']);

/** The log of a process: readable lines if stderr is a terminal, and JSON lines otherwise. */
export function logFor(name: string, level: LogLevel): Log {
  if (!process.stderr.isTTY) return createLog(name, level);
  return terminalLog(level, (line) => void process.stderr.write(line), Date.now);
}

/** Writes one line per entry: the time, the message, and its fields in parentheses. */
export function terminalLog(level: LogLevel, write: (line: string) => void, now: () => number, always: object = {}): Log {
  const at =
    (of: LogLevel) =>
    (fields: object, text: string): void => {
      if (LOG_LEVELS.indexOf(of) < LOG_LEVELS.indexOf(level)) return;
      const about = Object.entries({ ...always, ...fields }).flatMap(([name, value]) => (SECRET.has(name) ? [] : wordsFor(name, value)));
      const time = new Date(now()).toLocaleTimeString('en-GB');
      const mark = of === 'warn' || of === 'error' ? `${of}: ` : '';
      const line = `${time}  ${mark}${text}${about.length === 0 ? '' : ` (${about.join(', ')})`}`;
      // Some values come from untrusted peers, and must not control the terminal or forge lines.
      write(`${onOneLine(line)}\n`);
    };
  return {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    child: (fields) => terminalLog(level, write, now, { ...always, ...fields }),
  };
}

/** Booleans are left out because the message states them, and objects because they are meant for programs. */
function wordsFor(name: string, value: unknown): string[] {
  if (value instanceof Error) return [value.message];
  const values: unknown[] = Array.isArray(value) ? value : [value];
  const isPlain = values.length > 0 && values.every((each) => typeof each === 'string' || typeof each === 'number');
  return isPlain ? [`${name} ${values.join(' ')}`] : [];
}
