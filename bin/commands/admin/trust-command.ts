import type { Command } from 'commander';

import { print, printTable } from '#bin/terminal/print.ts';
import type { TrustReport } from '#contract/api/trust-report.ts';

import { printResult } from '../../terminal/print.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

const MAX_ROWS = 20;

export function trustCommand(program: Command): void {
  withGrid(program.command('trust').description('show reputations, quarantines, disagreements and audits')).action(
    async (options: GridOptions) => {
      printResult(options, await clientOf(options).trust(), printReport);
    },
  );
}

function printReport({ names, reputations, totals, disagreements, shardAudits, completionAudits }: TrustReport): void {
  const nameOf = (device: string): string => names[device] ?? device;
  const list = (devices: readonly string[]): string => devices.map(nameOf).join(', ');
  section(
    `reputations: ${totals.reputations}, of which ${totals.quarantines} in quarantine`,
    ['DEVICE', 'MODULE', 'NAME', 'REPUTATION', 'RESULTS', 'STRIKES', 'QUARANTINE'],
    reputations.map((r) => [nameOf(r.device), r.app, r.appName, r.belief.toFixed(5), r.results, r.strikes, r.quarantine ?? 'no']),
  );
  section(
    `disagreements: ${disagreements.length}`,
    ['JOB', 'NAME', 'SHARD', 'OUTVOTED'],
    disagreements.map(({ job, jobName, shard, accepted, votes }) => [
      job,
      jobName,
      shard,
      accepted === null ? 'undecided' : list(votes.filter(({ output }) => output !== accepted).map(({ device }) => device)),
    ]),
  );
  section(
    `audits of shards: ${shardAudits.length}`,
    ['JOB', 'NAME', 'SHARD', 'REASON', 'WRONG'],
    shardAudits.map(({ job, jobName, shard, reason, wrong }) => [job, jobName, shard, reason, wrong && (list(wrong) || 'none')]),
  );
  section(
    `audits of completions: ${completionAudits.length}`,
    ['COMPLETION', 'MODEL', 'DEVICE', 'VERDICT', 'AUDITORS'],
    completionAudits.map((a) => [a.completion, a.model, nameOf(a.device), a.verdict, list(a.auditors)]),
  );
}

function section(title: string, head: readonly string[], rows: readonly (readonly (string | number | null)[])[]): void {
  print(title);
  if (rows.length === 0) return;
  printTable(head, rows.slice(0, MAX_ROWS));
  print(rows.length > MAX_ROWS ? `and ${rows.length - MAX_ROWS} more in --json\n` : '');
}
