import { type Command, Option } from 'commander';

import { print } from '#bin/terminal/print.ts';
import type { VerifyReport } from '#contract/api/upkeep/object-faults.ts';
import type { SweepReport } from '#contract/api/upkeep/sweep-report.ts';
import { sizeText } from '#contract/data/size-text.ts';

import { printResult } from '../../terminal/print.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { failOnFaults, hasFaults, printFaults } from './report-faults.ts';
import { clientOf, type GridOptions } from '../settings.ts';

const MIB = 1024 ** 2;

export function objectCommands(program: Command): void {
  const objects = program.command('objects').description('maintain the grid’s object store');
  withGrid(
    objects
      .command('sweep')
      .description('delete objects unused for two days and data past its retention period; also runs automatically four times a day'),
  )
    .option('--dry-run', 'report what would be deleted, without deleting it')
    .addOption(new Option('--full', 'first check the storage totals and look for untracked objects; also runs monthly').conflicts('dryRun'))
    .action(async (options: GridOptions & { dryRun?: true; full?: true }) => {
      printResult(options, await clientOf(options).sweepObjects(options.dryRun === true, options.full), printSwept);
    });
  withGrid(objects.command('verify').description('read every stored object and check its SHA-256; exits 1 if any is damaged or missing'))
    .option('--quarantine', 'move damaged objects aside, so that the next submission uploads them again')
    .action(async (options: GridOptions & { quarantine?: true }) => {
      const quarantine = options.quarantine === true;
      const report = await clientOf(options).verifyObjects(quarantine);
      failOnFaults(report);
      printResult(options, report, () => printVerified(report, quarantine));
    });
}

function printVerified(report: VerifyReport, quarantined: boolean): void {
  const { objects, bytes, damaged, missing } = report;
  printFaults(report);
  print(`${objects} objects intact (${sizeText(bytes)}), ${damaged.length} damaged, ${missing.length} missing`);
  if (!hasFaults(report)) return;
  const first = damaged.length > 0 && !quarantined ? 'run this with --quarantine, then ' : '';
  print(`fix: restore them from a backup, or ${first}submit their jobs or upload their files again`);
}

function printSwept({ dryRun, objects, bytes, checkpoints, uploads, adopted, ...old }: SweepReport): void {
  const would = dryRun ? 'would delete' : 'deleted';
  const { jobs, answers, usage, batches, environments } = old;
  if (environments > 0) print(`${would} as unused: ${environments} environments`);
  if (jobs + answers + usage + batches > 0)
    print(`${would} as expired: ${jobs} jobs, ${answers} completions, ${usage} usage records and ${batches} batches`);
  print(`${would} ${objects} objects (${sizeText(bytes)}) and ${checkpoints} checkpoints of finished jobs`);
  if (dryRun && jobs > 0) print('that leaves out the objects of the expired jobs; `delete --older-than DURATION --dry-run` has their size');
  if (old.sparedBytes !== undefined && old.sparedBytes >= MIB) {
    const rule = 'for two days after their last use; a sweep frees those of deleted jobs earlier when the disk is short';
    print(`${sizeText(old.sparedBytes)} of unused objects stay ${rule}`);
  }
  if (!dryRun) print(`aborted ${uploads} stale uploads; registered ${adopted} untracked objects`);
  if (old.heldMs === undefined) return;
  const hours = Math.round(old.heldMs / 3_600_000);
  print(`the clock jumped, or the grid was off, for ${hours} h; that counts towards the age of data after 24 h of running time`);
}
