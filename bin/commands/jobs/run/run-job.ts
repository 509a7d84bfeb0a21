import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';

import { whileUploading } from '#bin/commands/jobs/background-upload.ts';
import { finishRun } from '#bin/commands/jobs/finish-run.ts';
import { prefixOf } from '#bin/commands/jobs/way-back.ts';
import { clientOf } from '#bin/commands/settings.ts';
import { showPacking, showSubmission } from '#bin/commands/jobs/submit-packed.ts';
import { note, printJson } from '#bin/terminal/print.ts';
import { isBucketUrl } from '#contract/data/buckets.ts';
import { IMAGE_ENTRYPOINT } from '#contract/environments/built-environment.ts';
import { GridError } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { type PackedJob, packJob } from '#sdk/client/pack-job.ts';
import type { PackOptions } from '#sdk/client/pack/packing.ts';
import { listed } from '#sdk/client/pack/amounts.ts';
import { pathBelow } from '#sdk/client/pack/find-inputs.ts';
import { jobOfFlags, namingFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

import { captureHost } from './capture-host.ts';
import { findSources } from './find-sources.ts';
import { checkWritable, writtenPaths } from './destinations.ts';
import { gridBuilder } from './grid-builder.ts';
import { localCommand } from './local-command.ts';
import { planTerminal } from './local-terminal.ts';
import type { RunOptions } from './run-options.ts';
import { inputViewOf, standardInput } from './standard-input.ts';
import { withRepairer } from './with-repairer.ts';

const USAGE = "put the options first, then --, then the command: corpgrid run --each 'in/*.txt' -- wc -l {file}";

/** `corpgrid run`. `operands` are all words that are not options; `typed` are all words as they were typed. */
export async function runJob(operands: readonly string[], typed: readonly string[], options: RunOptions): Promise<void> {
  const { command, shell } = planTerminal(commandOf(operands, typed, options), options);
  if (/(^|\/)(Docker|Container)file$/.test(options.image ?? ''))
    throw badFlag('--image', 'the grid does not build Dockerfiles', 'build the image, push it to a registry, and give its name there');
  const { written, job } = jobOfFlags(command, {
    ...options,
    out: prefixOf(options),
    // A shell does not expand `~` in a quoted pattern.
    ...(options.exclude && { exclude: options.exclude.map((pattern) => pattern.replace(/^~(?=\/)/, () => homedir())) }),
    ...(options.from && { from: await findSources(options) }),
  });
  const json = options.json === true;
  if (options.print === true) {
    const { stringify } = await import('yaml');
    return json ? printJson(written) : void process.stdout.write(stringify(written, { lineWidth: 0 }));
  }
  const wait = options.wait !== false;
  if (options.local === true && !wait) throw badFlag('--no-wait', 'cannot be combined with --local', 'leave one of the two out');
  if (options.local === true && [options.input, options.each, options.out].flat().some((value) => isBucketUrl(value ?? '')))
    throw badFlag('--local', 'only the grid has the credentials of buckets', 'name local copies, or leave --local out');
  if (options.local === true && options.publish !== undefined)
    throw badFlag('--publish', 'a local run has no published ports', 'leave --local out, or start the program without corpgrid');
  if (options.local !== true && options.shard !== undefined) throw badFlag('--shard', 'it selects the shard of a local run', 'add --local');
  if (options.local === true && options.notify !== undefined) note('note: a local run sends no notice');
  if (options.apply === true && options.output?.[0] === 'none')
    throw badFlag('--apply', '--output none returns no files', 'leave one of the two out');
  if (wait) checkWritable(options, job.outputs !== undefined && options.apply !== true);
  noteExpansion(options.each ?? [], typed);
  const pack = (): Promise<readonly [PackedJob]> => packCommand(job, options, { startsLikeUser: options.clean !== true });
  // The ports are opened before the submission, so that a port that is in use leaves no job behind.
  const ports = wait && options.publish ? await (await import('./run-session.ts')).listenFor(options.publish) : undefined;
  try {
    if (options.local === true) {
      const { runLocally } = await import('#bin/commands/jobs/run-locally.ts');
      const [packed] = await pack();
      return await runLocally(packed, { out: options.out, table: options.table, json, shard: options.shard, shell }, options).finally(() =>
        packed.close(),
      );
    }
    const client = clientOf(options);
    const packed = await pack();
    if (options.apply === true) checkApplicable(packed[0], Boolean(options.output?.length));
    await withRepairer(client, packed, async (jobs, repairerOf) => {
      const { submitted, upload } = await showSubmission(client, jobs, wait);
      for (const summary of submitted)
        await whileUploading(upload, async () =>
          finishRun(client, summary, {
            out: options.out,
            table: options.table,
            project: options.apply && (await (await import('#bin/commands/jobs/apply-results.ts')).projectFolder(client, summary.id)),
            json,
            wait,
            ports,
            upload,
            repairer: await repairerOf(summary),
            localCommand: (shard) => (ports === undefined ? localCommand(typed, shard) : undefined),
          }),
        );
    });
  } catch (error) {
    throw namingFlags(error);
  } finally {
    ports?.close();
  }
}

/** A shard's new files are usually beside its input, so that must be in the project. */
function checkApplicable(packed: PackedJob, hasPatterns: boolean): void {
  const { root = '', moved = [], shardFiles = [], scope } = packed.origin ?? {};
  // Without patterns, a change behind a link of the project returns under its real path.
  const followsLinks = scope !== 'project' && !hasPatterns;
  const outer = new Set(moved.flatMap(([name, location]) => (followsLinks && pathBelow(root, location) !== null ? [] : name)));
  const name = shardFiles.find((each) => outer.has(each));
  if (name === undefined) return;
  packed.close();
  const fix = 'match the files by their real paths, from a folder that contains them, or leave --apply out';
  throw badFlag('--apply', `the input ${name} is outside the working directory, or behind a link to a folder`, fix);
}

/** Packs the job of a command line in the current folder, with a progress line. */
export function packCommand(
  job: Parameters<typeof packJob>[0],
  options: RunOptions,
  kind: Pick<PackOptions, 'startsLikeUser' | 'isUnfollowed'>,
): Promise<readonly [PackedJob]> {
  return showPacking(
    async (onProgress, endProgress) =>
      [
        await packJob(job, '.', randomUUID(), {
          outFolders: writtenPaths(options),
          productsIn: options.apply && (await import('#sdk/client/sessions/applied-record.ts')).productsIn,
          fromFlags: true,
          isLocal: options.local,
          ...kind,
          variables: process.env,
          builder: gridBuilder(options, endProgress),
          captureHost: {
            ...captureHost(endProgress),
            onlyShard: options.local === true && /^\d+$/.test(options.shard ?? '') ? Number(options.shard) : undefined,
          },
          standardInput,
          inputView: job.publish === undefined ? inputViewOf(options, kind.startsLikeUser === true, job.watch !== false) : undefined,
          onProgress,
        }),
      ] as const,
  );
}

/** The command must follow `--`. Otherwise its options could be taken for those of `run` without an error. */
export function commandOf(operands: readonly string[], typed: readonly string[], { image }: RunOptions, usage = USAGE): readonly string[] {
  const command = typed.includes('--') ? typed.slice(typed.indexOf('--') + 1) : [];
  if (image !== undefined && operands.length === 0) return [IMAGE_ENTRYPOINT];
  const jobFile = operands.length === 1 && operands.find((word) => /\.(ya?ml|json)$/i.test(word));
  const fix = jobFile ? `to run a job file: corpgrid submit ${shellWord(jobFile)}` : usage;
  if (command.length === 0) throw new GridError('BAD_REQUEST', 'there is no command after --', { fix });
  const stray = operands.slice(0, -command.length);
  if (stray.length === 0) return command;
  throw new GridError('BAD_REQUEST', `unexpected before --: ${listed(stray)}`, {
    fix: "put quotes around patterns and values with spaces, as in --output '*.png', so that your shell leaves them alone",
  });
}

function noteExpansion(each: readonly string[], typed: readonly string[]): void {
  const flags = typed.slice(0, typed.indexOf('--')).filter((word) => word === '--each' || word.startsWith('--each=')).length;
  if (each.length <= flags || !each.every((name) => existsSync(name))) return;
  note(
    `note: --each got ${each.length} names, probably from your shell. That works; a quoted pattern, as in --each 'in/*', has no length limit`,
  );
}
