import { TraceFlags } from '@opentelemetry/api';

import { bare, programs, type ProgramName, type Run } from './bare.mjs';
import { bareAsks, bytesPerIdleActor, millionActors, ourAsks, runOurs, runTraced } from './ours.ts';

/** One measurement in its own process. `cell.ts COLUMN PROGRAM SCALE` prints one number, usually millions of operations per CPU second. */

const [, , column = '', name = '', scaleText = '1'] = process.argv;
const scale = Number(scaleText);

const rate = ({ n, ms }: Run): number => n / ms / 1_000;

async function measure(): Promise<number> {
  if (name === 'ask') return rate(await (column === 'bare' ? bareAsks(scale) : ourAsks(scale)));
  if (name === 'idle') return bytesPerIdleActor(scale);
  if (name === 'million') return millionActors(scale);
  const program = name as ProgramName;
  if (column === 'ours') return rate(await runOurs(program, scale));
  if (column === 'traced') return rate(await runTraced(program, scale));
  if (column === 'sampled') return rate(await runTraced(program, scale, TraceFlags.SAMPLED));
  await programs[program](bare, scale);
  return rate(await programs[program](bare, scale));
}

process.stdout.write(`${await measure()}\n`);
process.exit(0);
