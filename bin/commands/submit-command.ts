import { randomUUID } from 'node:crypto';
import path from 'node:path';

import type { Command } from 'commander';

import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { exitFor, printJob } from '#bin/terminal/job-summary.ts';
import { printJson } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';

import { printOutcome, withGrid } from './job-commands.ts';
import { clientOf, parseWhole, type GridOptions } from './settings.ts';

type SubmitOptions = GridOptions & { readonly name?: string; readonly quorum?: string; readonly root?: string; readonly wait: boolean };

export function submitCommand(program: Command): void {
  withGrid(
    program
      .command('submit')
      .argument('<spec>', 'job file (YAML or JSON)')
      .description('submit the jobs in a file and follow them until they end'),
  )
    .option('--name <name>', 'override the name in the job file')
    .option('--quorum <n>', 'override the quorum in the job file')
    .option('--root <dir>', 'override the input folder in the job file')
    .option('--no-wait', 'return as soon as the jobs are submitted')
    .action(async (file: string, options: SubmitOptions) => {
      const { packJobs } = await import('#sdk/client/pack-job.ts');
      const { showPacking, showSubmission } = await import('./submit-packed.ts');
      const { standardInput } = await import('./run/standard-input.ts');
      const client = clientOf(options);
      const quorum = options.quorum === undefined ? {} : { quorum: parseWhole(options.quorum, '--quorum', 1, 9) };
      const name = options.name === undefined ? {} : { name: options.name };
      const root = options.root === undefined ? {} : { root: path.resolve(options.root) };
      const jobs = await showPacking((onProgress) =>
        packJobs(file, randomUUID, { ...name, ...quorum, ...root }, { standardInput, onProgress }),
      );
      const submitted = await showSubmission(client, jobs);
      const summaries: JobSummary[] = [];
      for (const job of submitted) summaries.push(options.wait ? await showJobProgress(client, job.id) : job);
      if (options.json) printJson(summaries.length === 1 ? summaries[0] : { jobs: summaries });
      else {
        for (const summary of summaries) {
          // The results of a pipeline are those of its last job.
          if (summary.state === 'done' && summary !== summaries.at(-1)) printJob(summary);
          else await printOutcome(client, summary);
        }
      }
      for (const summary of summaries) exitFor(summary);
    });
}
