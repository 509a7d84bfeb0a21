import type { Command } from 'commander';

import { note, EXIT, print, printJson, printTable, timeText } from '#bin/terminal/print.ts';
import { CAUSE_WORDS, type ErasureDetail, reasonWords, STATE_WORDS } from '#contract/api/erasures.ts';
import { GridError } from '#runtime/errors.ts';
import { awaitErasure } from '#sdk/client/await-erasure.ts';
import { findDevice, findErasure, findJob } from '#sdk/client/find-one.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';

interface ErasuresOptions extends GridOptions {
  readonly wait?: true;
  readonly open?: true;
  readonly tenant?: string;
  readonly device?: string;
  readonly limit?: string;
}

const WAIT = 'wait for the connected devices; the exit code is 1 if any device has not confirmed then';

export function erasureCommands(program: Command): void {
  withGrid(program.command('erase').argument('<id...>').description('erase the data of finished jobs from their devices; the jobs remain'))
    .option('--wait', WAIT)
    .action(async (ids: string[], options: ErasuresOptions) => {
      const client = clientOf(options);
      const jobs: string[] = [];
      const erasures: ErasureDetail[] = [];
      for (const given of ids) jobs.push(await findJob(client, given, undefined, note));
      for (const id of jobs) await client.eraseJob(id);
      for (const id of jobs) erasures.push(await show(client, id, options));
      if (options.json) printJson(erasures);
    });

  withGrid(
    program
      .command('erasures')
      .argument('[id]', 'a job or an erasure: show each of its devices')
      .description('show which devices have confirmed that they erased the data of jobs'),
  )
    .option('--wait', `with an id: ${WAIT}`)
    .option('--open', 'list only erasures that a device has not confirmed')
    .option('--tenant <name>', 'list only those of this tenant (admins see all by default)')
    .option('--device <device>', 'list only those of this device, by id or name')
    .option('--limit <n>', 'the number of erasures to list (default: 100)')
    .action(async (given: string | undefined, options: ErasuresOptions) => {
      const misplaced = given === undefined ? (['wait'] as const) : (['open', 'tenant', 'device', 'limit'] as const);
      const flag = misplaced.find((name) => options[name] !== undefined);
      if (flag !== undefined) {
        const fix = 'use `corpgrid erasures --open` for the list, or `corpgrid erasures JOB --wait` for one job';
        throw new GridError('BAD_REQUEST', `--${flag} ${given === undefined ? 'needs an id' : 'takes no id'}`, { path: `--${flag}`, fix });
      }
      const client = clientOf(options);
      if (given === undefined) return list(client, options);
      const erasure = await show(client, await findErasure(client, given, note), options);
      if (options.json) printJson(erasure);
    });
}

async function list(client: GridClient, { tenant, open, json, ...options }: ErasuresOptions): Promise<void> {
  const limit = options.limit === undefined ? undefined : parseWhole(options.limit, '--limit', 1, 1_000);
  const device = options.device === undefined ? undefined : await findDevice(client, options.device);
  const erasures = await client.erasures({ tenant, device, open, limit });
  if (json) return printJson(erasures);
  if (erasures.length === 0) return print(open ? 'no open erasures' : 'no erasures');
  printTable(
    ['ID', 'ORDERED', 'TENANT', 'REASON', 'CONFIRMED', 'WAITING', 'UNABLE'],
    erasures.map((e) => [e.id, timeText(e.orderedAt), e.tenant, reasonWords(e), e.confirmed, e.waiting, e.unable]),
  );
}

async function show(client: GridClient, id: string, { wait, json }: ErasuresOptions): Promise<ErasureDetail> {
  const erasure = await (wait ? awaitErasure(client, id) : client.erasure(id));
  const { confirmed, machines } = erasure;
  if (wait && confirmed < machines.length) process.exitCode = EXIT.failed;
  if (json) return erasure;
  const progress = machines.length === 0 ? 'no device had its data' : `confirmed by ${confirmed} of ${machines.length} devices`;
  print(`erasure ${id} (${reasonWords(erasure)}): ${progress}`);
  const rows = machines.map(({ device, name, state, cause, confirmedAt }) => {
    return [device, name, STATE_WORDS[state], confirmedAt === null ? cause && CAUSE_WORDS[cause] : timeText(confirmedAt)];
  });
  if (rows.length > 0) printTable(['DEVICE', 'NAME', 'STATE', 'DETAIL'], rows);
  return erasure;
}
