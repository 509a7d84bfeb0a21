import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';

import { messageOf } from '#runtime/errors.ts';
import { runSeeds, type Played, type Tally } from '#tests/simulation/run-seeds.ts';
import { WORLDS } from '#tests/simulation/worlds/worlds.ts';

/**
 * `npm run simulate -- --seeds 1..20000 [--world grid|link|cluster|partitions] [--threads N] [--trace N] [--json]`
 * `npm run simulate -- --hour [--seeds A..B]`
 *
 * Runs every seed of the range in every scenario, or in the one that `--world` names. It exits with 1 if an invariant was violated,
 * and prints each violation at once, with the hash of the run and the command that replays it. `--hour` simulates one fault-free
 * hour of a grid with 100 devices for each seed, on one thread, and exits with 1 if an hour took 2 s or more on average.
 * The last line is JSON, and with `--json` it is the only one. Wrong usage exits with 2.
 */

const PROGRESS_MS = 5_000;
/** The number of events that the replay command prints. */
const TRACE = 200;
/** The time limit for simulating the fault-free hour. */
const HOUR_SECONDS = 2;
const USAGE = `npm run simulate -- --seeds A..B [--world ${Object.keys(WORLDS).join('|')}] [--threads N] [--trace N] [--json]
npm run simulate -- --hour [--seeds A..B] [--json]`;

interface Options {
  readonly from: number;
  readonly to: number;
  readonly worlds: readonly string[];
  readonly threads: number;
  readonly keep: number;
  readonly json: boolean;
}

/** Returns null for `--help`. */
function readOptions(args: readonly string[]): Options | null {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seeds: { type: 'string' },
      world: { type: 'string' },
      threads: { type: 'string' },
      trace: { type: 'string' },
      json: { type: 'boolean', default: false },
      hour: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return null;
  const seeds = values.seeds ?? (values.hour ? '1' : '1..100');
  const range = /^(\d+)(?:\.\.(\d+))?$/.exec(seeds);
  const from = Number(range?.[1]);
  const to = Number(range?.[2] ?? range?.[1]);
  if (!(from <= to)) throw new Error(`--seeds ${seeds} is not a range A..B`);
  if (values.hour) return { from, to, worlds: ['hour'], threads: 1, keep: 0, json: values.json };
  if (values.world !== undefined && WORLDS[values.world] === undefined) throw new Error(`there is no scenario '${values.world}'`);
  return {
    from,
    to,
    worlds: values.world === undefined ? Object.keys(WORLDS) : [values.world],
    threads: wholeNumber('threads', values.threads) ?? availableParallelism(),
    keep: wholeNumber('trace', values.trace) ?? 0,
    json: values.json,
  };
}

function wholeNumber(name: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (!/^[1-9]\d{0,5}$/.test(text)) throw new Error(`--${name} ${text} is not a number of at least 1`);
  return Number(text);
}

function replayOf({ world, seed }: Played): string {
  return `npm run simulate -- ${world === 'hour' ? `--hour --seeds ${seed}` : `--world ${world} --seeds ${seed} --trace ${TRACE}`}`;
}

function tell(played: Played): void {
  const { world, seed, hash, violations, recent } = played;
  const lines = violations.map((violation) => `  ${violation}`);
  process.stdout.write(`${violations.length > 0 ? 'FAILED' : 'passed'}: ${world}, seed ${seed}, hash ${hash}\n`);
  for (const line of [...recent, ...lines]) process.stdout.write(`${line}\n`);
  if (violations.length > 0) process.stdout.write(`  replay: ${replayOf(played)}\n`);
}

/** Returns the exit code. */
async function run({ from, to, worlds, threads, keep, json }: Options): Promise<number> {
  const started = performance.now();
  const runs = (to - from + 1) * worlds.length;
  let reportedAt = started;
  const onRuns = (tally: Tally): void => {
    const now = performance.now();
    if (json || now - reportedAt < PROGRESS_MS) return;
    reportedAt = now;
    process.stdout.write(`${tally.plays} of ${runs} runs, ${((now - started) / 1_000).toFixed(0)} s\n`);
  };
  const tally = await runSeeds({ worlds, from, to, threads, keep, onPlays: onRuns, ...(json ? {} : { onTold: tell }) });
  // With a single thread, its startup time is excluded.
  const seconds = (threads === 1 ? tally.tookMs : performance.now() - started) / 1_000;
  const broken = tally.told.filter(({ violations }) => violations.length > 0);
  const virtualHours = tally.virtualMs / 3_600_000;
  const missed = worlds.includes('hour') && seconds / runs >= HOUR_SECONDS ? [`an hour in under ${HOUR_SECONDS} s`] : [];
  if (!json) {
    process.stdout.write(
      `${runs} runs (seeds ${from}..${to} in ${worlds.join(', ')}): ${broken.length} failed; ` +
        `${virtualHours.toFixed(1)} simulated hours in ${seconds.toFixed(1)} s, ${(runs / seconds).toFixed(0)} runs/s\n`,
    );
  }
  const violations = broken.flatMap((played) =>
    played.violations.map((what) => ({ world: played.world, seed: played.seed, what, replay: replayOf(played) })),
  );
  const report = {
    schedules: tally.plays,
    violations,
    missed,
    worlds,
    from,
    to,
    steps: tally.steps,
    events: tally.events,
    virtualHours,
    seconds,
  };
  process.stdout.write(`${JSON.stringify(json ? { ...report, told: tally.told } : report)}\n`);
  return violations.length + missed.length > 0 ? 1 : 0;
}

async function main(args: readonly string[]): Promise<number> {
  let options: Options | null;
  try {
    options = readOptions(args);
  } catch (error) {
    process.stderr.write(`${messageOf(error)}\n${USAGE}\n`);
    return 2;
  }
  if (options !== null) return run(options);
  process.stdout.write(`${USAGE}\n`);
  return 0;
}

process.exitCode = await main(process.argv.slice(2));
