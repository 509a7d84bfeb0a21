import { rm } from 'node:fs/promises';

import type { DamagedFileError, ScanDepth, FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import type { DriverCheckpoints, DriverResult, JobRunner } from '#agent/drivers/driver.ts';

/** After a run of at least this length every file is checked for damage, because that adds little to its time. */
const THOROUGH_AFTER_SECONDS = 10;

/** The snapshots of the files that a request names by their paths. */
interface OtherFiles {
  readonly module: FileSnapshot | undefined;
  readonly input: FileSnapshot | undefined;
}

/** Runs a request so that no result, checkpoint or reply leaves the machine after one of its files was damaged. */
export async function runChecked(
  runner: JobRunner,
  request: Parameters<JobRunner['run']>[0],
  { module, input }: OtherFiles,
): Promise<DriverResult> {
  const { layers = [], environment } = request.process ?? {};
  const shared = [module, environment?.snapshot, ...layers.flatMap(({ isOwn, snapshot }) => (isOwn ? [] : snapshot))];
  const all = new Set([...shared, input, ...layers.map(({ snapshot }) => snapshot)]);

  async function findDamage(effort: ScanDepth): Promise<DamagedFileError | undefined> {
    const found = await Promise.all(Array.from(all, async (snapshot) => snapshot?.damage(effort)));
    return found.find((damage) => damage instanceof Error);
  }

  let checking: Promise<unknown> = Promise.resolve();
  const made: DriverCheckpoints['made'] = (file, steps) => {
    checking = checking.then(() => findDamage('normal')).then((damage) => damage ?? request.checkpoints?.made(file, steps));
    return checking;
  };

  const abort = new AbortController();
  for (const snapshot of all) snapshot?.users.add(abort);
  const running = runner.run({
    ...request,
    ...(request.checkpoints && { checkpoints: { ...request.checkpoints, made } }),
    signal: AbortSignal.any([request.signal, abort.signal]),
    filesVersion: shared.map((snapshot) => snapshot?.id).join(),
    areFilesIntact: async () => (await findDamage('quick')) === undefined,
  });
  const result = await running.finally(() => all.forEach((snapshot) => snapshot?.users.delete(abort)));
  await checking;
  const damage = request.signal.aborted
    ? undefined
    : await findDamage((result.seconds ?? 0) >= THOROUGH_AFTER_SECONDS ? 'thorough' : 'normal');
  if (damage === undefined) return result;
  await rm(request.outputPath, { force: true });
  return { ok: false, reason: damage.message, machineFailed: true };
}
