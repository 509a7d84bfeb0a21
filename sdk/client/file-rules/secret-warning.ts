import { groupBy } from '#contract/group-by.ts';
import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { path, sha256Of } from '#runtime/files/file-platform.ts';

import { flagName } from '../run-flags/flag-labels.ts';
import { listed } from '../pack/amounts.ts';
import type { Packing } from '../pack/packing.ts';
import { ScanGroup } from '../pack/scan/scan-group.ts';
import type { FoundFile } from '../pack/walk-files.ts';
import { PATTERNS } from './patterns.ts';
import { isPackageFile, isSecretFile, isSecretPath, startOf } from './secrets.ts';

/** The findings are cached for batches of about this many neighbouring files, so that an edit costs only its batch. */
const BATCH_FILES = 61;
/** A larger file is a batch of its own, so that an edit beside it does not open it. */
const BATCHED_BYTES = MIB;
/** A second write to a younger file might not show in its times. */
const SETTLED_MS = 2_000;

/** Warns of the packed files that look secret. They are still sent, because the user may have chosen them. */
export async function warnOfSecrets(packing: Packing, files: readonly FoundFile[]): Promise<void> {
  const { folder, options, warnings } = packing;
  packing.step = 'searching the files for secrets';
  const group = new ScanGroup(files, `secrets by ${JSON.stringify(PATTERNS)}`);
  let cuts = 0;
  const found = new Set<string>();
  function batchOf({ location, inode, size }: FoundFile): string | number {
    if (size > BATCHED_BYTES) return location;
    return (inode || size) % BATCH_FILES === 0 ? ++cuts : cuts;
  }
  const regular = files.filter(({ isFolder }) => isFolder !== true);
  for (const batch of groupBy(regular, batchOf).values()) {
    const versions = batch.map(({ location, size, modifiedMs, changedMs = modifiedMs }) => `${location} ${size} ${Math.floor(changedMs)}`);
    const key = sha256Of(Buffer.from([folder, ...versions].join('\0')));
    const known = group.get(key);
    const names = known === undefined ? await secretsAmong(packing, batch) : (JSON.parse(known) as string[]);
    const isSettled = ({ changedMs = Infinity }: FoundFile): boolean => changedMs < packing.startedAt - SETTLED_MS;
    if (known === undefined && batch.every(isSettled)) group.set(key, JSON.stringify(names));
    for (const name of names) found.add(name);
  }
  group.save();
  const secrets = [...found].sort((a, b) => Number(isSecretPath(b)) - Number(isSecretPath(a)) || a.length - b.length || (a < b ? -1 : 1));
  if (secrets.length === 0) return;
  const what = `${listed(secrets)} ${secrets.length === 1 ? 'looks secret, and is' : 'look secret, and are'}`;
  const option = options.fromFlags === true ? flagName('--secret', options.labels) : '`secrets`';
  warnings.push(`${what} sent to the machines that run the job. Move credentials out of the job’s files, and pass them with ${option}`);
}

async function secretsAmong(packing: Packing, files: readonly FoundFile[]): Promise<string[]> {
  const names: string[] = [];
  for (const { location, executable } of files) {
    if (packing.isPauseDue) await packing.pause();
    const name = path.relative(packing.folder, location).replaceAll(path.sep, '/');
    if (!isPackageFile(name) && ifPossible(() => isSecretFile(name, startOf(location), executable)) === true) names.push(name);
  }
  return names;
}
