import { groupBy } from '#contract/group-by.ts';
import { JobFile, JobsFile } from '#contract/jobs/job-file.ts';
import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { readText, sha256Of } from '#runtime/files/file-platform.ts';

import { PATTERNS } from '../../file-rules/patterns.ts';
import { isPackageSource, isSecretFile, startOf } from '../../file-rules/secrets.ts';
import type { LeftOut, Packing } from '../packing.ts';
import { readBounded } from '../read-bounded.ts';
import { ScanGroup } from '../scan/scan-group.ts';
import { type FoundFile, REASONS } from '../walk-files.ts';

/** The findings are cached for batches of about this many neighbouring files, so that an edit costs only its batch. */
const BATCH_FILES = 61;
/** A larger file is a batch of its own, so that an edit beside it does not open it. */
const BATCHED_BYTES = MIB;
/** A second write to a younger file might not show in its times. */
const SETTLED_MS = 2_000;

/** Returns the paths of the files that must not be sent, and adds them to `packing.leftOut`. */
export async function withholdSecrets(packing: Packing, files: readonly FoundFile[]): Promise<ReadonlySet<string>> {
  packing.step = 'searching the files for secrets';
  const group = new ScanGroup(files, `withheld by ${JSON.stringify(PATTERNS)}`);
  let cuts = 0;
  const found: LeftOut[] = [];
  function batchOf({ location, inode, size }: FoundFile): string | number {
    if (size > BATCHED_BYTES) return location;
    return (inode || size) % BATCH_FILES === 0 ? ++cuts : cuts;
  }
  for (const batch of groupBy(files, batchOf).values()) {
    const versions = batch.map(({ path, inode, size, changedMs }) => `${path} ${inode} ${size} ${changedMs}`);
    const key = sha256Of(Buffer.from([packing.options.jobFile, ...versions].join('\0')));
    const known = group.get(key);
    const secrets = known === undefined ? await secretsAmong(packing, batch) : (JSON.parse(known) as LeftOut[]);
    const isSettled = ({ changedMs = Infinity }: FoundFile): boolean => changedMs < packing.startedAt - SETTLED_MS;
    if (known === undefined && batch.every(isSettled)) group.set(key, JSON.stringify(secrets));
    found.push(...secrets);
  }
  group.save();
  for (const entry of found) packing.leftOut.push(entry);
  return new Set(found.map(({ path }) => path));
}

async function secretsAmong(packing: Packing, files: readonly FoundFile[]): Promise<LeftOut[]> {
  const found: LeftOut[] = [];
  for (const file of files) {
    if (packing.isPauseDue) await packing.pause();
    const { path, location, executable, size } = file;
    const mayBeJob = location === packing.options.jobFile || (size <= 65_536 && /\.(ya?ml|json)$/i.test(path));
    if (mayBeJob && (await hasWebhook(location))) found.push({ path, reason: REASONS.webhook });
    else if (!isPackageSource(path) && ifPossible(() => isSecretFile(path, startOf(location), executable)) === true)
      found.push({ path, reason: REASONS.secret });
  }
  return found;
}

/** The URL of a webhook is a credential, so a job file with one must reach neither the grid's objects nor its devices. */
async function hasWebhook(location: string): Promise<boolean> {
  // Parsing is slow. UTF-16 has zeros between the letters.
  if (ifPossible(() => readText(location).replaceAll('\0', '').includes('notify')) !== true) return false;
  const source = { name: location, bytes: [await readBounded(location, Infinity, location)], warn() {} };
  const value = await (await import('../read-job-file.ts')).readJobFile(source).catch(() => null);
  const { data: pipeline } = JobsFile.safeParse(value);
  const parts = [JobFile.safeParse(value).data, pipeline, ...Object.values(pipeline?.jobs ?? {})];
  return parts.some((part) => part?.notify?.some(({ to }) => /^http/i.test(to)));
}
