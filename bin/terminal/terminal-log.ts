import { createLog, LOG_LEVELS, type Log, type LogLevel } from '#runtime/observe/log.ts';

/** What never stands in a log, under these names. */
const SECRET = new Set(['key', 'token', 'authorization']);

/** The log of a process: lines for people where stderr is a terminal, JSON for programs elsewhere. */
export function logFor(name: string, level: LogLevel): Log {
  if (!process.stderr.isTTY) return createLog(name, level);
  return terminalLog(level, (line) => void process.stderr.write(line), Date.now);
}

/** One line each: the time, what happened, and in brackets what it was about. */
export function terminalLog(level: LogLevel, write: (line: string) => void, now: () => number, always: object = {}): Log {
  const at =
    (of: LogLevel) =>
    (fields: object, text: string): void => {
      if (LOG_LEVELS.indexOf(of) < LOG_LEVELS.indexOf(level)) return;
      const about = Object.entries({ ...always, ...fields }).flatMap(([name, value]) => (SECRET.has(name) ? [] : wordsFor(name, value)));
      const time = new Date(now()).toLocaleTimeString('en-GB');
      const mark = of === 'warn' || of === 'error' ? `${of}: ` : '';
      const line = `${time}  ${mark}${text}${about.length === 0 ? '' : ` (${about.join(', ')})`}`;
      // Strangers choose some of the words, and none of those may steer the terminal or make up lines.
      write(`${line.replaceAll(/\p{Cc}+/gu, ' ')}\n`);
    };
  return {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    child: (fields) => terminalLog(level, write, now, { ...always, ...fields }),
  };
}

/** Yes and no are in the sentence already; whole structures are for programs. */
function wordsFor(name: string, value: unknown): string[] {
  if (value instanceof Error) return [value.message];
  return typeof value === 'string' || typeof value === 'number' ? [`${name} ${value}`] : [];
}
