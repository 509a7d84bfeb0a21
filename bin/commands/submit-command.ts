import path from 'node:path';

import type { Command } from 'commander';

import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { exitFor, sayJob } from '#bin/terminal/job-summary.ts';
import { say, sayJson } from '#bin/terminal/print.ts';
import { withProgress } from '#bin/terminal/progress.ts';
import type { JobSummary } from '#contract/api/live.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, parseWhole, type GridOptions } from './settings.ts';

type SubmitOptions = GridOptions & { readonly name?: string; readonly quorum?: string; readonly root?: string; readonly wait: boolean };

export function submitCommand(program: Command): void {
  withGrid(
    program
      .command('submit')
      .argument('<spec>', 'job file (YAML or JSON)')
      .description('submit the jobs of a file and follow them to their ends'),
  )
    .option('--name <name>', 'another name than the job file’s')
    .option('--quorum <n>', 'another quorum than the job file’s')
    .option('--root <dir>', 'another folder of input files than the job file’s')
    .option('--no-wait', 'answer as soon as the grid has it')
    .action(async (file: string, options: SubmitOptions) => {
      const { submitJobFile } = await import('#sdk/client/submit-job.ts');
      const client = clientOf(options);
      const quorum = options.quorum === undefined ? {} : { quorum: parseWhole(options.quorum, '--quorum', 1, 9) };
      const name = options.name === undefined ? {} : { name: options.name };
      const root = options.root === undefined ? {} : { root: path.resolve(options.root) };
      const submitted = await withProgress((progress) =>
        submitJobFile(
          client,
          file,
          { ...name, ...quorum, ...root },
          {
            onUpload: (done, total) => progress.update(`uploading ${done} of ${total} objects`),
            onUploaded({ leftOut }) {
              progress.end();
              for (const { path, reason } of leftOut) process.stderr.write(`left out: ${path} ${reason}\n`);
            },
          },
        ),
      );
      const summaries: JobSummary[] = [];
      for (const job of submitted) summaries.push(options.wait ? await showJobProgress(client, job.id) : job);
      if (options.json) sayJson(summaries.length === 1 ? summaries[0] : { jobs: summaries });
      else for (const summary of summaries) sayJob(summary);
      const result = summaries.at(-1);
      if (!options.json && result?.state === 'done') say(`  results: corpgrid results ${result.id} --out ./results`);
      for (const summary of summaries) exitFor(summary);
    });
}
