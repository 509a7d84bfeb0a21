import { type FileWork, JobFile, JobsFile } from '#contract/jobs/job-file.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { path, readText, sha256Of } from '#runtime/files/file-platform.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { isPackageSource, isSecretFile, startOf } from '#runtime/secrets/looks-secret.ts';
import { PATTERNS } from '#runtime/secrets/patterns.ts';

import { listed } from '../amounts.ts';
import { placeOf } from '../find-inputs.ts';
import type { LeftOut } from '../left-out.ts';
import type { Packing } from '../packing.ts';
import { readBounded } from '../read-bounded.ts';
import { ScanGroup } from '../scan/scan-group.ts';
import type { ShardItem } from '../shard-folders.ts';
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
  for (const batch of Map.groupBy(files, batchOf).values()) {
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

/** A shard cannot do without its own files, so a pattern must not match a secret that the job does not name. @throws GridError BAD_SPEC */
export async function refuseSecrets(packing: Packing, { inputs = [], shards }: FileWork, items: readonly ShardItem[]): Promise<void> {
  const names = [...inputs, ...(('each' in shards && shards.each) || [])];
  const named = new Set(names.map((name) => placeOf(packing, path.resolve(packing.folder, name))));
  const files = items.flatMap((item) => item.tree?.files ?? item);
  const unnamed = files.filter((file) => !parentsOf(`${file.path}/`).some((step) => named.has(step)));
  const secrets = unnamed.length === 0 ? [] : [...(await withholdSecrets(packing, unnamed))];
  if (secrets.length === 0) return;
  const [input, exclude] = packing.options.fromFlags === true ? ['--input', '--exclude'] : ['`inputs`', '`exclude`'];
  throw new GridError(
    'BAD_SPEC',
    `the files of the shards include ${listed(secrets)}, which ${secrets.length > 1 ? 'look' : 'looks'} secret`,
    {
      path: 'shards',
      fix: `leave such a file out with ${exclude}, or name it or its folder with ${input} to send it`,
    },
  );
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
  const bytes = await readBounded(location, Infinity, location);
  // The file holds the credential even if a letter of another encoding keeps it from running.
  const source = { name: location, bytes: [bytes.includes(0) ? bytes : Buffer.from(readText(location))] };
  const value = await (await import('../read-job-file.ts')).readJobFile(source).catch(() => null);
  const { data: pipeline } = JobsFile.safeParse(value);
  const parts = [JobFile.safeParse(value).data, pipeline, ...Object.values(pipeline?.jobs ?? {})];
  return parts.some((part) => part?.notify?.some(({ to }) => /^http/i.test(to)));
}
