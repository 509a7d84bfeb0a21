import { realpathSync, statSync } from 'node:fs';
import { posix as path } from 'node:path';

import type { Observed } from '#agent/sandbox/process-tree.ts';
import {
  MAX_OBSERVATIONS,
  MAX_RECORD_CHARACTERS,
  MAX_SUBJECT_LENGTH,
  type Observation,
  recordCharacters,
} from '#contract/agent/watch-record.ts';
import { captureIn } from '#contract/environments/capture.ts';
import { ifPossible } from '#runtime/errors.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { programDigest } from '#runtime/os/program-digest.ts';

import type { PreparedAttempt } from '../driver.ts';
import { checkedObservations } from './capture-record.ts';
import { maskText } from './mask-secrets.ts';
import type { BorrowedSandbox } from './sandbox-pool.ts';

/** Turns the file accesses and program starts that a sandbox has traced into the record that is reported with an attempt. */

/** Replaces the observations that exceed the size limits of a record. */
const TRUNCATED: Observation = ['incomplete', 'bound', ''];
/** Every sandbox can read these folders, so a digest tells a job nothing new. */
const PUBLIC_PROGRAMS = /^\/(usr\/(local\/)?)?(s?bin|lib\w*|share)\//;
const MAX_CACHED_DIGESTS = 256;
const digests = new Map<string, string>();

function digestOf(file: string): string | undefined {
  const stats = statSync(file);
  const version = `${stats.ino} ${stats.ctimeMs} ${file}`;
  if (!digests.has(version) && stats.isFile() && (stats.mode & 0o004) !== 0 && PUBLIC_PROGRAMS.test(realpathSync.native(file))) {
    digests.set(version, programDigest(file));
    evictOldest(digests, MAX_CACHED_DIGESTS);
  }
  return digests.get(version);
}

/** The name of an absolute path in a record. It is the same in every kind of sandbox, wherever that keeps the job's folders. */
function nameOf(file: string, { tree }: BorrowedSandbox, isCaptured: boolean): string {
  const { PWD: work = '', HOME: home = '' } = tree.environment;
  const normal = path.resolve(file);
  const below = (folder: string): string | undefined => (`${normal}/`.startsWith(`${folder}/`) ? normal.slice(folder.length) : undefined);
  const inWork = below(work);
  if (inWork !== undefined) return inWork.slice(1).replace(/^~/, './~') || '.';
  if (isCaptured) return normal;
  const inHome = below(home) ?? below(tree.files().tmp);
  if (inHome !== undefined) return `~${inHome}`;
  return below(path.dirname(work)) || (file.startsWith(`${work}/`) ? path.resolve('/work', file.slice(work.length + 1)) : normal);
}

function observationOf(
  { kind, subject, detail }: Observed,
  borrowed: BorrowedSandbox,
  { process }: PreparedAttempt,
  isCaptured: boolean,
): Observation | undefined {
  if (kind === 'refused' || kind === 'incomplete' || kind === 'shadowed') return [kind, subject, ''];
  if (kind === 'timeZone') return [kind, subject, detail];
  const name = nameOf(maskText(subject, process?.secrets ?? []), borrowed, isCaptured);
  if (kind === 'started') {
    const digest = isCaptured || process?.environment?.layout === 'root' ? undefined : ifPossible(() => digestOf(name));
    return digest === undefined ? undefined : [kind, detail === path.basename(name) ? detail : name, digest];
  }
  const isGiven = (each: string): boolean => borrowed.own.entries.has(each) || borrowed.shared.entries.has(each);
  if (kind === 'made') {
    const top = /^[/~]|^\.$/.test(name) ? undefined : parentsOf(`${name}/`).find((each) => !isGiven(each));
    return top === undefined ? undefined : [kind, top, ''];
  }
  if (kind === 'created' && /^[/~]/.test(name)) return undefined;
  // An input is missing or created only if the command itself removed it, so that is not recorded. A link's target may really be missing.
  const given = (borrowed.own.entries.get(name) ?? borrowed.shared.entries.get(name))?.kind ?? 'link';
  return (kind === 'missing' || kind === 'created') && given !== 'link' ? undefined : [kind, name, detail];
}

/** Passes the record to `PreparedProcess.record`, unless the sandbox did not watch or ended before it could report. */
export function deliverRecord(observed: readonly Observed[], borrowed: BorrowedSandbox, request: PreparedAttempt, failed: boolean): void {
  const times = observed.filter(({ kind }) => kind === 'seconds');
  if (times.length === 0) return;
  const isCaptured = captureIn(request.process?.env) !== undefined;
  const known = borrowed.captured?.known;
  const observations = known
    ? checkedObservations(observed, borrowed, known, request)
    : observed.map((each) => (['seconds', 'unread'].includes(each.kind) ? undefined : observationOf(each, borrowed, request, isCaptured)));
  const kept = new Map<string, Observation>();
  let room = MAX_RECORD_CHARACTERS - recordCharacters([TRUNCATED]);
  for (const observation of observations) {
    if (observation === undefined) continue;
    room -= recordCharacters([observation]);
    const fits = room >= 0 && kept.size < MAX_OBSERVATIONS - 1 && observation[1].length <= MAX_SUBJECT_LENGTH;
    const added = fits ? observation : TRUNCATED;
    kept.set(added.join('\0'), added);
  }
  const seconds = times.reduce((sum, { subject }) => sum + Number(subject), 0);
  request.process?.record?.({ observations: [...kept.values()], seconds, failed });
}
