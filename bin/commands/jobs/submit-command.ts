import type { Command } from 'commander';

import { PRUNE, withGrid, withNotify } from './job-commands.ts';
import type { SubmitOptions } from './submit-file.ts';

export function submitCommand(program: Command): void {
  withGrid(
    withNotify(program.command('submit'))
      .argument('<spec>', 'job file (YAML or JSON)')
      .description('submit the jobs in a file and follow them until they end'),
  )
    .option(
      '--out <dir>',
      'folder or s3://BUCKET/PREFIX for the outputs of the jobs that no other job of the file uses; several get a folder each',
    )
    .option(...PRUNE)
    .option('--cache', 'reuse the results of earlier shards with the same command, environment and inputs, in every job with `run`')
    .option('--name <name>', 'override the name in the job file')
    .option('--quorum <n>', 'override the quorum in the job file')
    .option('--root <dir>', 'override the input folder in the job file')
    .option('--no-wait', 'return as soon as the jobs are submitted')
    .action(async (file: string, options: SubmitOptions) => (await import('./submit-file.ts')).submitFile(file, options));
}
