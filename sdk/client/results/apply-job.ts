import { chmodSync, lstatSync, readlinkSync, realpathSync } from 'node:fs';
import { isAbsolute, join, resolve } from 'node:path';

import type { JobWatchRecord } from '#contract/agent/watch-record.ts';
import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { shardLabel, type ShardReport, unverifiedTest } from '#contract/api/shard-reports.ts';
import { followLinks } from '#contract/data/input-links.ts';
import { CAPTURED_ROOT, isOuterOutput, OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { ABSENT, type Change, filesOf, FOLDER, type Item, versionOf } from '#contract/exec/workspace.ts';
import { ifPossible } from '#runtime/errors.ts';
import { type Entry, type FileEntry, inputModeOf, modeOf } from '#runtime/files/file-entry.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { GridClient } from '../grid-client.ts';
import { recallOrigin } from '../missed/job-misses.ts';
import { LocalDisk } from '../missed/local-disk.ts';
import { listed } from '../pack/amounts.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { outerInputsOf } from '../pack/job-origin.ts';
import { appliedOf, rememberAppliedJob, rememberProducts } from '../sessions/applied-record.ts';
import { type AppliedChanges, applyChanges, applyFrom, type ApplyOptions, type ChangeSource } from '../sessions/apply-changes.ts';
import { keepGroup } from '../sessions/keep-group.ts';
import { ProjectFiles } from '../sessions/project-files.ts';
import { isEditedSince, setTimes, timeOf } from './applied-times.ts';
import { downloadedIn } from './downloaded-paths.ts';
import { notFinalError, outputOpener, shardReportsOf } from './fetch-results.ts';
import { keepFormerVersions, mayHaveDiscarded } from './former-versions.ts';
import { isResultsFolder } from './is-results-folder.ts';
import { inputsOf, type ShardInputs } from './job-inputs.ts';
import { Staging } from './staging.ts';

interface ShardChange extends Change {
  readonly report: Pick<ShardReport, 'shard' | 'input'>;
  /** For a deleted or replaced file: the path that has its former contents. */
  readonly movedTo?: string | undefined;
}

type Refusal = AppliedChanges['refused'][number];

const BEHIND_LINK = 'it is behind a symbolic link, which --apply does not follow. Download it without --apply';
const OUTER_LINK = 'it is a symbolic link that leads out of the project, which --apply does not create. A download has a copy of its file';
const MADE_ALREADY =
  'it has the job’s contents already, and this machine has no record that the job wrote them. If another run did, and both must count, run the command again';

/**
 * Writes the changes of an ended job's accepted shards into a folder, as `applyChanges` does for a session. It refuses unverified files, and
 * the paths on which shards conflict.
 *
 * @throws GridError CONFLICT if the job has not ended; those of a download
 */
export async function applyJob(client: GridClient, job: JobSummary, folder: string, options: ApplyOptions = {}): Promise<AppliedChanges> {
  if (job.session) return applyChanges(client, job.id, folder, options);
  if (!isOver(job)) throw notFinalError(job);
  const { signal } = options;
  const staging = new Staging(folder, false);
  const inputs = new Map<string, ShardInputs>();
  const all: ShardChange[] = [];
  const refused: Refusal[] = [];
  const outside: string[] = [];
  const stagedFiles: string[] = [];
  const modes = new Map<Item, number>();
  const links = new Map<string, Item>();
  const keptTimes = new Map<string, number>();
  const local = new ProjectFiles(folder);
  const origin = recallOrigin(job.id);
  const outer = origin === undefined || job.isCaptured ? new Set<string>() : outerInputsOf(origin);
  if (job.isCaptured) outer.add(OUTER_OUTPUTS);
  const earlier = appliedOf(job.id);
  const done = new Set(earlier?.folder === folder ? earlier.paths : []);
  try {
    for await (const page of shardReportsOf(client, job, signal)) {
      const { files } = await staging.add(page, outputOpener(client, job.id, signal), { signal });
      for (const [n, { shard, input, attachment, inheritedFrom, beforeChange }] of page.entries()) {
        const { entries: named = [], deleted = [] } = files[n]?.files ?? {};
        if (named.length + deleted.length === 0) continue;
        // An inherited result must not replace a file that the user has edited since the earlier job.
        const source = (beforeChange && inheritedFrom) ?? job.id;
        const inputsOfShard = inputs.get(source) ?? (await inputsOf(client, source, signal));
        inputs.set(source, inputsOfShard);
        const inputAt = await inputsOfShard.of(shard, origin?.root ?? folder);
        const isLeftover = ({ path }: Entry): boolean => attachment?.kind === 'files' && isOuterOutput(path) && !inputAt(path);
        outside.push(...named.filter(isLeftover).map(({ path }) => path.slice(OUTER_OUTPUTS.length)));
        const entries = atRealPaths(
          named.filter((entry) => !isLeftover(entry)),
          inputAt,
        );
        const isUnedited = (path: string): boolean =>
          timeOf(folder, path) <= (recallOrigin(inheritedFrom ?? job.id)?.packedAt ?? job.submittedAt);
        const versionAt = (path: string): string =>
          isOuterLink(inputAt(`${CAPTURED_ROOT}${origin?.root ?? folder}/${path}`), join(folder, path))
            ? local.versionAt(path)
            : versionOf(inputAt(path));
        const hashAt = (path: string): string | undefined => versionAt(path).split(' ').at(-1);
        const deletedByHash = new Map(deleted.map((path) => [hashAt(path), path]));
        const places = new Map<unknown, string>(entries.map((entry) => [entry.type === 'file' ? entry.sha256 : null, entry.path]));
        const inherited = inheritedFrom === undefined ? [] : [...entries.map(({ path }) => path), ...deleted];
        await local.read(inherited.filter((path) => done.has(path)));
        // The user or a shard of the retry may have built on an applied change. It is made again only if it was undone.
        const present = new Set(inherited.filter((path) => done.has(path) && local.versionAt(path) !== versionAt(path)));
        const differs = unverifiedTest(attachment?.kind === 'files' ? attachment : undefined);
        const isOwnLink = (path: string): boolean =>
          (inputAt(path)?.type === 'folder' || origin?.copies?.includes(path) === true) && local.versionAt(path).startsWith('link ');
        const add = (path: string, after?: Item & Pick<FileEntry, 'isLink'>): void => {
          if (present.has(path)) return;
          if (differs(path)) refused.push({ path, reason: 'the machines of the quorum disagree' });
          else if (parentsOf(`${path}/`).some((name) => outer.has(name))) refused.push({ path, reason: 'it is outside the project' });
          else if (parentsOf(after?.type === 'folder' || origin?.copies?.includes(path) ? `${path}/` : path).some(isOwnLink))
            refused.push({ path, reason: BEHIND_LINK });
          else if (after?.type === 'file' && after.isLink) refused.push({ path, reason: OUTER_LINK });
          // A job has a copy of each file to which a shard's own input links.
          const isOwn = input.file !== undefined && `${path}/`.startsWith(input.file.replace(/\/?$/, '/'));
          const isLink = isOwn && local.versionAt(path).startsWith('link ') && !versionAt(path).startsWith('link ');
          if (isLink && after?.type === 'file') links.set(path, after);
          const replacesLink = isLink && (after === undefined || after.type === 'link') && isUnedited(path);
          all.push({
            path,
            before: [replacesLink ? local.versionAt(path) : versionAt(path)],
            after,
            report: { shard, input },
            movedTo: versionOf(after).endsWith(` ${hashAt(path)}`) ? undefined : places.get(hashAt(path)),
          });
        };
        for (const entry of entries) {
          const after = entry.type === 'file' ? { ...entry, part: stagedFiles.push(entry.staged) - 1, offset: 0 } : entry;
          add(entry.path, after);
          const movedFrom = entry.type === 'file' ? deletedByHash.get(entry.sha256) : undefined;
          const mode = appliedMode(entry, inputAt(movedFrom ?? entry.path), join(folder, movedFrom ?? entry.path));
          if (mode !== undefined) modes.set(after, mode);
          if (mode !== undefined && movedFrom !== undefined && entry.type === 'file') chmodSync(entry.staged, mode);
          // Neither mv nor chmod changes a file's time. Equal contents and modes mean that the command has touched it.
          const given = inputAt(movedFrom ?? entry.path);
          const isSame = entry.type === 'file' && entry.size > 0 && given?.type === 'file' && given.sha256 === entry.sha256;
          if (isSame && (movedFrom !== undefined || modeOf(entry) !== inputModeOf(given)))
            keptTimes.set(entry.path, timeOf(folder, movedFrom ?? entry.path));
          // A private file that takes the place of a deleted one, as after gzip, has that one's group.
          const origin = movedFrom ?? (entry.type === 'file' && (modeOf(entry) & 0o004) === 0 ? deleted[0] : undefined);
          const former = origin === undefined ? undefined : lstatSync(join(folder, origin), { throwIfNoEntry: false });
          if (entry.type === 'file' && former?.isFile() === true) keepGroup(entry.staged, former);
        }
        for (const path of deleted) add(path);
      }
    }
    const record = await client.watchRecord(job.id);
    refused.push(...unsentDeletions(record, origin?.root ?? folder, folder, all));
    const settled = settleLinks(links, all, folder, refused);
    const { changes, conflicts } = combine(all, modes, new Set([...links.keys(), ...refused.map(({ path }) => path)]));
    const combined = new Set([...settled, ...changes.map(({ path }) => path)]);
    let formerVersions: string | undefined;
    async function stage(merged: readonly Change[]): Promise<Map<string, string>> {
      formerVersions = keepFormerVersions(folder, job.id, endangered(merged, all, mayHaveDiscarded(record)));
      return new Map(filesOf(merged).map(({ path, part }) => [path, stagedFiles[part] ?? '']));
    }
    let written: readonly Change[] = [];
    const source: ChangeSource = {
      side: 'job',
      changes: await replacingDownloads(changes, folder),
      modes,
      stage,
      unsafeChanges(unapplied) {
        for (const path of unapplied) combined.delete(path);
        return unsafeChanges(all, combined);
      },
      onApplied: (each) => (written = each),
    };
    // The jobs of a parallel `make` share the record of the folder.
    const applied = await staging.exclusively(async () => {
      const outcome = await applyFrom(source, folder, options);
      const beside = new Set(outcome.conflicts.map(({ path }) => path));
      const made = written.filter(({ path }) => !parentsOf(`${path}/`).some((name) => beside.has(name)));
      const leaves = new Set(made.flatMap(({ path, after }) => (after === undefined || after.type === 'folder' ? [] : path)));
      const packedAt = Math.min(...[job.id, ...inputs.keys()].map((id) => recallOrigin(id)?.packedAt ?? job.submittedAt));
      const touched = new Set([...(earlier?.writer === job.id ? done : []), ...outcome.changes.map(({ path }) => path)]);
      for (const { path } of made.filter((change) => isRewritten(change) && !touched.has(change.path)))
        if (isEditedSince(folder, path, packedAt)) refused.push({ path, reason: MADE_ALREADY });
      const inputPaths = [...inputs.values()].flatMap(({ paths }) => [...paths]);
      setTimes(folder, leaves, inputPaths, packedAt, keptTimes);
      const added = outcome.changes.flatMap(({ path, action }) => (action === 'added' ? path.replace(/\/$/, '') : []));
      const paths = made.flatMap(({ path, after }) => (after === undefined ? [] : parentsOf(`${path}/`)));
      rememberProducts(folder, paths, new Set(added));
      rememberAppliedJob(job.id, { folder, writer: job.id, paths: [...new Set([...done, ...made.map(({ path }) => path)])] });
      return outcome;
    }, signal);
    return {
      ...applied,
      refused: [...applied.refused, ...refused, ...conflicts],
      formerVersions,
      ...(outside.length > 0 && { outside: [...new Set(outside)] }),
    };
  } finally {
    await staging.removeLarge();
    await staging.remove();
  }
}

/** An output pattern names the files behind a link of the project by the link's path. A result that replaces a link has an entry there. */
function atRealPaths<Named extends Entry>(entries: readonly Named[], inputAt: (path: string) => Entry | undefined): Named[] {
  const replaced = new Set(entries.flatMap((entry) => (entry.type === 'folder' && entry.isLink ? [] : entry.path)));
  function targetOf(step: string): string | undefined {
    const input = replaced.has(step.slice(1)) ? undefined : inputAt(step.slice(1));
    return input?.type === 'link' ? input.target : undefined;
  }
  const moved = entries.map((entry) => ({ ...entry, path: followLinks(entry.path, targetOf)?.slice(1) || entry.path }));
  return [...new Map(moved.map((entry) => [entry.path, entry])).values()];
}

/** No result has these deletions, and a machine's record alone must not delete a file. `root` is the folder that the job was submitted from. */
function unsentDeletions({ observations }: JobWatchRecord, root: string, folder: string, all: readonly Change[]): Refusal[] {
  const written = new Set(all.map(({ path }) => path));
  const disk = new LocalDisk(folder);
  return observations.flatMap(({ kind, subject, detail }) => {
    if (kind !== 'deleted' || detail === 'overwritten') return [];
    const path = pathBelow(root, resolve(root, subject)) ?? subject;
    const reason = isAbsolute(path)
      ? 'the command deleted or replaced it, but it is outside the project, where --apply changes nothing'
      : 'the command deleted it, but it was not sent. Delete it yourself, or send it with --input';
    const isKept = !written.has(path) && typeof disk.entryAt(resolve(folder, path)) === 'object';
    return isKept ? { path, reason } : [];
  });
}

/** A job has a link that leads out of the project among its captured files, with a relative target. */
function isOuterLink(sent: Entry | undefined, location: string): boolean {
  if (sent?.type !== 'link') return false;
  return resolve(location, '..', sent.target) === ifPossible(() => resolve(location, '..', readlinkSync(location)));
}

/** The files whose contents these changes destroy, if a shard may have put those elsewhere. A record knows nothing of a change of type. */
function endangered(changes: readonly Change[], all: readonly ShardChange[], hasDiscarded: boolean): string[] {
  const moved = new Set(all.flatMap(({ path, movedTo }) => (movedTo === undefined ? [] : path)));
  return changes.flatMap(({ path, before: [before = ''], after }) => {
    const isDoubtful = hasDiscarded || (after !== undefined && after.type !== 'file');
    const isSame = after?.type === 'file' && before.endsWith(after.sha256);
    return isDoubtful && /^(file|executable) /.test(before) && !isSame && !moved.has(path) ? path : [];
  });
}

/** Two such changes with equal contents may be two appends. */
function isRewritten({ before, after }: Change): boolean {
  return after?.type === 'file' && after.size > 0 && before[0]?.endsWith(after.sha256) !== true;
}

/** An unedited download is not uploaded, and a new file may take its place. */
async function replacingDownloads(changes: readonly Change[], folder: string): Promise<Change[]> {
  const parents = [...new Set(changes.flatMap(({ path }) => parentsOf(path)))].map((name) => join(folder, name));
  const downloads = new Set((await Promise.all(parents.filter(isResultsFolder).map((parent) => downloadedIn(parent)))).flat());
  const isDownload = (name: string): boolean => parentsOf(`${name}/`).some((each) => downloads.has(join(folder, each)));
  const replaced = new Set(changes.flatMap(({ path }) => (isDownload(path) ? path : [])));
  const local = await new ProjectFiles(folder).read(replaced);
  return changes.map((each) => (replaced.has(each.path) ? { ...each, before: [...each.before, local.versionAt(each.path)] } : each));
}

/**
 * A result does not say whether its command wrote through a link or replaced it. That makes no difference to the contents if the link's
 * target gets the same ones. Returns those links, and refuses the others.
 */
function settleLinks(links: ReadonlyMap<string, Item>, all: readonly ShardChange[], folder: string, refused: Refusal[]): string[] {
  const versions = new Map(links.size === 0 ? [] : all.map(({ path, after }) => [path, versionOf(after)]));
  return [...links].flatMap(([path, after]) => {
    const target = ifPossible(() => pathBelow(realpathSync(folder), realpathSync(join(folder, path))));
    if (versions.get(target ?? '') === versionOf(after)) return path;
    refused.push({
      path,
      reason: 'it is a symbolic link, and the result does not say whether the shard replaced it or its target. Download it without --apply',
    });
    return [];
  });
}

/** A shard may have moved or packed a deleted or replaced file into one that does not arrive. `applied` are the paths that do. */
function unsafeChanges(all: readonly ShardChange[], applied: ReadonlySet<string>): Refusal[] {
  const incomplete = new Set(all.flatMap(({ path, report }) => (applied.has(path) ? [] : report.shard)));
  const created = new Set(all.flatMap(({ path, before }) => (before[0] === ABSENT ? path : [])));
  return all.flatMap(({ path, before: [before], after, movedTo = '', report }) => {
    const isLost = before !== FOLDER && (after === undefined || movedTo !== '');
    const isMoved = applied.has(movedTo) && (created.has(movedTo) || !incomplete.has(report.shard));
    if (!isLost || isMoved || !applied.has(path)) return [];
    const deleted = `${shardLabel(report)} ${after === undefined ? 'deleted' : 'replaced'} it, but`;
    return incomplete.has(report.shard) ? { path, reason: `${deleted} some of its other changes were not applied` } : [];
  });
}

/**
 * The permissions of a result that replaces or renames the local file or folder at `location`. These may differ from the ones that the shard
 * saw, and then no permission that they lack is granted unless the shard has added it.
 */
function appliedMode(
  entry: Exclude<Entry, FileEntry> | (FileEntry & { staged: string }),
  input: Entry | undefined,
  location: string,
): number | undefined {
  if (entry.type === 'link') return undefined;
  const stats = ifPossible(() => lstatSync(location));
  if (stats === undefined || !(entry.type === 'file' ? stats.isFile() : stats.isDirectory())) return entry.mode;
  const present = stats.mode & 0o1777;
  const file = input?.type === 'file' ? input : undefined;
  const seen = input?.type === entry.type ? inputModeOf(input) : modeOf({ executable: (present & 0o100) !== 0 });
  if (modeOf(entry) === seen) return present;
  // Other contents with the usual mode may be a new file, to which the local umask applies.
  const mode = entry.type === 'file' && entry.sha256 !== file?.sha256 ? lstatSync(entry.staged).mode & 0o1777 : modeOf(entry);
  return mode & (present | ~seen);
}

/** One change for each path. A loop would have let each shard see the changes of the others, so they must not meet. */
function combine(
  all: readonly ShardChange[],
  modes: ReadonlyMap<Item, number>,
  refused: ReadonlySet<string>,
): { changes: Change[]; conflicts: Refusal[] } {
  const byPath = Map.groupBy(
    all.filter(({ path }) => !refused.has(path)),
    ({ path }) => path,
  );
  const outcomeOf = ({ after, movedTo }: ShardChange): string => `${versionOf(after)} ${after ? modes.get(after) : movedTo}`;
  const disputed = new Map<string, Set<ShardChange>>();
  const dispute = (path: string, changes: readonly ShardChange[]): void => {
    const known = disputed.get(path) ?? new Set();
    disputed.set(path, known);
    for (const change of changes) known.add(change);
  };
  for (const [path, changes] of byPath) {
    if (new Set(changes.map(outcomeOf)).size > 1) dispute(path, changes);
    // One shard has written into a folder that another has deleted or replaced.
    for (const parent of changes.some(({ after }) => after !== undefined) ? parentsOf(path) : []) {
      const above = byPath.get(parent) ?? [];
      if (above.some(({ after }) => after?.type !== 'folder')) dispute(parent, disputed.has(parent) ? changes : [...above, ...changes]);
    }
  }
  const shardsOf = (changes: Iterable<ShardChange>): string =>
    listed([...new Set(Array.from(changes, ({ report }) => shardLabel(report)))]);
  const conflicts = Array.from(disputed, ([path, changes]) => ({ path, reason: `it is a conflict between ${shardsOf(changes)}` }));
  const changes: Change[] = [];
  for (const [path, [first, ...others]] of byPath) {
    if (first === undefined || parentsOf(`${path}/`).some((name) => disputed.has(name))) continue;
    const { after, before } = first;
    changes.push({ path, before, after });
    if (others.length > 0 && isRewritten(first)) {
      const reason = `it is a conflict between ${shardsOf([first, ...others])}, which wrote equal contents. The file has those of one shard`;
      conflicts.push({ path, reason });
    }
  }
  return { changes, conflicts };
}
