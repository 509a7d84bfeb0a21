import path from 'node:path';
import { inspect, parseArgs } from 'node:util';

import { GridError } from '#runtime/errors.ts';

import { actors } from './actors.ts';
import { installCheckout, runAgainst } from './support/against.ts';
import { agents } from './agents.ts';
import { array } from './array.ts';
import { audit } from './audit.ts';
import { type Benchmark, type BenchmarkOptions, describeTarget, type Findings, missedOf, partOf } from './benchmark.ts';
import { bridge } from './bridge.ts';
import { cli } from './cli.ts';
import { commands } from './commands.ts';
import { conversations } from './inference/conversations.ts';
import { convert } from './convert.ts';
import { data } from './data.ts';
import { deployments } from './deployments.ts';
import { desk } from './desk.ts';
import { dispatch } from './dispatch.ts';
import { downloads } from './downloads.ts';
import { drafts } from './drafts.ts';
import { bring } from './environments/bring.ts';
import { environments } from './environments.ts';
import { failover } from './failover.ts';
import { fairModels } from './fair-models.ts';
import { failoverStream } from './failover-stream.ts';
import { functions } from './functions.ts';
import { functionCalls } from './functions/calls.ts';
import { firstCall } from './functions/first-call.ts';
import { grammar } from './grammar.ts';
import { inference } from './inference.ts';
import { encoderCpu } from './inference/encoder-cpu.ts';
import { kernels } from './kernels.ts';
import { leases } from './leases.ts';
import { link } from './link.ts';
import { longChat } from './inference/long-chat.ts';
import { machine } from './machine.ts';
import { memoryLedger } from './memory-ledger.ts';
import { modelPool } from './model-pool/model-pool.ts';
import { modelWork } from './model-work/model-work.ts';
import { office } from './office.ts';
import { partitions } from './partitions.ts';
import { pipeline } from './pipeline.ts';
import { prefix } from './prefix.ts';
import { publish } from './publish/publish.ts';
import { describeRun, saveRun } from './results/save.ts';
import { sharing } from './sharing.ts';
import { soak } from './soak.ts';
import { soakWeek } from './soak/week.ts';
import { secondRun } from './second-run/second-run.ts';
import { speedUp } from './speed-up/speed-up.ts';
import { split } from './split.ts';
import { start } from './start.ts';
import { aged } from './storage/aged.ts';
import { backup } from './storage/backup.ts';
import { tokenCost } from './inference/token-cost.ts';
import { transcription } from './transcription.ts';
import { trust } from './trust.ts';
import { ui } from './ui.ts';
import { usage } from './usage.ts';

/** `npm run bench -- NAME` prints a table and then one JSON line. It exits with 1 if a target was missed or a baseline could not run. */

const BENCHMARKS: Readonly<Record<string, Benchmark>> = {
  actors,
  aged,
  agents,
  array,
  audit,
  backup,
  bridge,
  cli,
  commands,
  conversations,
  convert,
  data,
  deployments,
  desk,
  dispatch,
  downloads,
  drafts,
  'encoder-cpu': encoderCpu,
  environments,
  bring,
  failover,
  'fair-models': fairModels,
  'failover-stream': failoverStream,
  'first-call': firstCall,
  'function-calls': functionCalls,
  functions,
  'token-cost': tokenCost,
  transcription,
  grammar,
  inference,
  kernels,
  leases,
  link,
  'long-chat': longChat,
  machine,
  'memory-ledger': memoryLedger,
  'model-pool': modelPool,
  'model-work': modelWork,
  office,
  partitions,
  pipeline,
  prefix,
  sharing,
  publish,
  soak,
  'soak-week': soakWeek,
  'speed-up': speedUp,
  'second-run': secondRun,
  split,
  start,
  trust,
  ui,
  usage,
};

const USAGE =
  'usage: npm run bench -- NAME [--save] [--against CHECKOUT] [--quick] [--part 1/4] [--trace FILE] [--machines 64x8g]   or: npm run bench -- --list\n';

function listing(): string {
  const width = Math.max(...Object.keys(BENCHMARKS).map((name) => name.length));
  return Object.entries(BENCHMARKS)
    .map(([name, { about }]) => `${name.padEnd(width)}  ${about}\n`)
    .join('');
}

function table({ figures, ratios, targets, absent }: Findings): string {
  const rows = [
    ...[...Object.entries(figures), ...Object.entries(ratios)].map(
      ([name, value]) => [name, String(value), describeTarget(targets[name])] as const,
    ),
    ...Object.entries(absent).map(([name, why]) => [name, 'not run', why] as const),
  ];
  const widths = [0, 1].map((column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  return rows
    .map(([name, value, note]) => `${name.padEnd(widths[0] ?? 0)}  ${value.padStart(widths[1] ?? 0)}  ${note}`.trimEnd() + '\n')
    .join('');
}

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      list: { type: 'boolean', default: false },
      quick: { type: 'boolean', default: false },
      save: { type: 'boolean', default: false },
      against: { type: 'string' },
      part: { type: 'string' },
      machines: { type: 'string' },
      trace: { type: 'string' },
    },
  });
  if (values.list) {
    process.stdout.write(listing());
    return 0;
  }
  const [name = '', ...rest] = positionals;
  const benchmark = Object.hasOwn(BENCHMARKS, name) ? BENCHMARKS[name] : undefined;
  if (benchmark === undefined || rest.length > 0) {
    process.stderr.write(`${USAGE}\nThere are:\n${listing()}`);
    return 2;
  }
  const { quick, part, trace, machines, against } = values;
  if (against !== undefined && values.save && benchmark.runsOtherCheckout === undefined) {
    process.stderr.write(`--save stores one run of one commit, so ${name} cannot use it with --against\n${USAGE}`);
    return 2;
  }
  if (trace !== undefined && benchmark.readsTrace === undefined) {
    process.stderr.write(`${name} reads no trace\n${USAGE}`);
    return 2;
  }
  if (machines !== undefined && (trace === undefined || benchmark.takesMachines === undefined)) {
    process.stderr.write(`--machines is only for sharing with --trace FILE\n${USAGE}`);
    return 2;
  }
  const share: BenchmarkOptions['share'] | null = part === undefined ? (work) => work : partOf(part);
  if (share === null || (part !== undefined && benchmark.inParts === undefined)) {
    process.stderr.write(`${name} has no part ${part}\n${USAGE}`);
    return 2;
  }
  const other = against !== undefined && benchmark.runsOtherCheckout ? installCheckout(against) : undefined;
  const context = values.save ? describeRun(name, { quick: quick || undefined, part, trace, machines, against: other?.commit }) : undefined;
  const note = (text: string): void => void process.stderr.write(`${text}\n`);
  const repeated = Object.entries({ part, machines, trace: trace && path.resolve(trace) }).flatMap(([option, value]) =>
    value ? `--${option}=${value}` : [],
  );
  const findings =
    against === undefined || other !== undefined
      ? await benchmark.run({ quick, share, trace, machines, other, note })
      : runAgainst(against, [name, ...(quick ? ['--quick'] : []), ...repeated], note);
  const { figures, ratios, targets } = findings;
  const missed = missedOf(findings);
  process.stdout.write(table(findings));
  process.stdout.write(`${JSON.stringify({ bench: name, figures, ratios, targets, missed })}\n`);
  if (context !== undefined) {
    saveRun(context, findings);
    process.stderr.write('Saved in bench/results/runs.json. Next: npm run docs && npm test -- tests/architecture/figures.test.ts\n');
  }
  return missed.length === 0 ? 0 : 1;
}

/** A failed clean-up must not hide the error that came before it. */
function describe(error: unknown): string {
  return error instanceof SuppressedError ? `${describe(error.suppressed)}\n${describe(error.error)}` : inspect(error);
}

try {
  process.exitCode = await main();
} catch (error) {
  const wrongUsage = error instanceof Error && 'code' in error && String(error.code).startsWith('ERR_PARSE_ARGS');
  const isBadInput = error instanceof GridError && error.code === 'BAD_SPEC';
  if (isBadInput) process.stderr.write(`${error.message}\n${error.fix ?? ''}\n`);
  else process.stderr.write(`${wrongUsage ? `${error.message}\n${USAGE}` : describe(error)}\n`);
  process.exitCode = wrongUsage || isBadInput ? 2 : 1;
}
