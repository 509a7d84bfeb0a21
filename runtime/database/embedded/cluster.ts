import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { GridError } from '#runtime/errors.ts';
import { readIfPresent } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';
import { visualCppProblem } from '#runtime/os/windows/visual-cpp.ts';
import type { DatabaseLog } from '../database-log.ts';
import { type Binaries, findBinaries } from './binaries.ts';
import { type ClusterFolder, DATABASE, MAJOR, ROLE } from './cluster-folder.ts';
import { type ClusterState, newClusterState, readClusterState, writeClusterState } from './cluster-state.ts';
import { removeDamagedLock } from './damaged-lock.ts';
import { readPostmasterPid } from './postmaster-pid.ts';
import { mayBeRunning } from './processes.ts';
import { chooseRunAs, fileOwner, NOBODY, type RunAs, type RunMode } from './run-as.ts';
import { runProgram } from './run-program.ts';
import { copyCluster, chownTree, mayEnter, RELOCATION_FOLDER, relocateBinaries, relocatedPlace } from './relocation.ts';

export const RESTORE_ADVICE = 'restore a backup with `corpgrid db restore DIR --data NEW_FOLDER`';
const OTHER_FOLDER_ADVICE = 'choose a folder on a local disk with `--data DIR`';
/** PostgreSQL refuses a folder that its group can write, or that others can use. */
const FORBIDDEN_MODES = 0o027;

/** A PostgreSQL cluster (a data directory) on which a server can be started. */
export interface Cluster {
  readonly folder: ClusterFolder;
  readonly binaries: Binaries;
  readonly runAs: RunAs;
  /** The cluster's folder: `folder.data`, or the one that it was moved to so that the user `nobody` can reach it (relocation.ts). */
  readonly data: string;
  readonly password: string;
  readonly state: ClusterState;
}

/** Overrides for tests. */
export interface ClusterOptions {
  readonly modes?: readonly RunMode[];
  readonly relocationFolder?: string;
  readonly binaries?: Binaries;
  readonly log?: DatabaseLog;
}

/**
 * Finds or creates the cluster of a data folder.
 *
 * A cluster is created under a temporary name and renamed when it is complete, so an interrupted start leaves no partial cluster. No server
 * may be running in it: the caller owns the folder, and has stopped or adopted any previous server.
 * @throws GridError DATABASE if the files are missing or belong to another version, the password is lost, or initdb fails
 */
export async function prepareCluster(folder: ClusterFolder, options: ClusterOptions = {}): Promise<Cluster> {
  const relocationFolder = options.relocationFolder ?? RELOCATION_FOLDER;
  const runAs = await chooseRunAs(options.modes);
  const original = options.binaries ?? (await findBinaries());
  const binaries = runAs.way === 'nobody' ? await relocateBinaries(original, relocationFolder) : original;
  const stored = await readClusterState(folder.state).catch((error: unknown) => {
    // The state can be created again, unless the cluster was relocated: only this file says where to.
    if (!(error instanceof GridError) || !existsSync(folder.data)) throw error;
    options.log?.warn({ file: folder.state }, 'Replacing a damaged state file of the database.');
    return null;
  });
  // A state's `place` is the folder of a relocated cluster, or null.
  const before = stored ?? newClusterState();
  // Perhaps a disk is not mounted, or the container is new. An empty database in its place would look like total data loss.
  if (stored !== null && !existsSync(before.place ?? folder.data)) throw missingFilesError(before.place ?? folder.data, folder);
  const state = { ...before, place: await relocatedFolderOf(folder, before, runAs, relocationFolder) };
  const data = state.place ?? folder.data;
  const isMoving = state.place !== null && before.place === null && existsSync(folder.data);

  if (stored === null && state.place !== null && existsSync(data) && !existsSync(folder.secret)) await moveOrphan(data, options.log);
  if (isMoving) {
    await refuseRunning(folder.data);
    await refuseOtherVersion(folder.data, folder);
    await copyCluster(folder.data, data);
  }
  const isNew = !existsSync(data);
  if (isNew) await makeCluster({ binaries, runAs, data, secret: folder.secret });
  await refuseOtherVersion(data, folder);
  await takeOwnership(data, runAs);
  await requirePrivate(data);
  if (isMoving) await syncFiles(binaries, runAs, data);
  // Written last: until the state file names the new place, the old one is authoritative.
  if (stored === null || stored.place !== state.place) await writeClusterState(folder.state, state);
  if (isMoving) await rm(folder.data, { recursive: true, force: true });
  await removeDamagedLock(data, state.port, options.log);
  const password = await readSecret({ binaries, runAs, data, secret: folder.secret }, options.log);
  return { folder, binaries, runAs, data, password, state };
}

async function relocatedFolderOf(
  folder: ClusterFolder,
  state: ClusterState,
  runAs: RunAs,
  relocationFolder: string,
): Promise<string | null> {
  if (state.place !== null || runAs.way !== 'nobody' || (await mayEnter(folder.root, NOBODY))) return state.place;
  return relocatedPlace(folder.data, relocationFolder);
}

/** Moves aside a relocated cluster whose data folder was deleted. Its password is gone, but its data may still be valuable. */
async function moveOrphan(data: string, log: DatabaseLog | undefined): Promise<void> {
  await refuseRunning(data);
  const aside = `${data}.orphan-${randomBytes(4).toString('hex')}`;
  await rename(data, aside);
  log?.warn({ folder: aside }, 'The data folder that this database belonged to was deleted; the database was moved aside.');
}

type NewCluster = Pick<Cluster, 'binaries' | 'runAs' | 'data'> & Pick<ClusterFolder, 'secret'>;

async function makeCluster({ binaries, runAs, data, secret }: NewCluster): Promise<void> {
  const temporaryFolder = `${data}.new`;
  const passwordFile = `${data}.password`;
  const password = randomBytes(24).toString('hex');
  await rm(temporaryFolder, { recursive: true, force: true });
  await mkdir(temporaryFolder, { mode: 0o700 });
  try {
    await requirePrivate(temporaryFolder);
    await writeFile(passwordFile, password, { mode: 0o600 });
    const { uid, gid } = runAs.ids;
    if (uid !== undefined && gid !== undefined) {
      await chown(temporaryFolder, uid, gid);
      await chown(passwordFile, uid, gid);
    }
    const settings = ['-U', ROLE, '-A', 'scram-sha-256', '--encoding=UTF8', '--no-locale', `--pwfile=${passwordFile}`];
    const result = await runProgram([...runAs.prefix, binaries.initdb, '-D', temporaryFolder, ...settings], runAs.ids);
    if (result.status !== 0) {
      const runtimeProblem = process.platform === 'win32' && result.stderr === '' ? visualCppProblem() : undefined;
      if (runtimeProblem !== undefined)
        throw new GridError('DATABASE', `PostgreSQL does not start: ${runtimeProblem.reason}.`, { fix: runtimeProblem.fix });
      throw new GridError('DATABASE', `PostgreSQL could not create its files in ${data}: ${result.stderr.trim() || result.code}`, {
        path: data,
        fix: `Check that the disk has 100 MB left, ${OTHER_FOLDER_ADVICE}, or set DATABASE_URL to a PostgreSQL 15 or newer.`,
      });
    }
    await writeFile(secret, password, { mode: 0o600, flush: true });
    await chmod(secret, 0o600);
    await rename(temporaryFolder, data);
  } finally {
    await rm(passwordFile, { force: true });
    await rm(temporaryFolder, { recursive: true, force: true });
  }
}

async function requirePrivate(data: string): Promise<void> {
  const isPrivate = async (): Promise<boolean> => ((await stat(data)).mode & FORBIDDEN_MODES) === 0;
  if (process.platform === 'win32' || (await isPrivate())) return;
  // A file system without modes either refuses this call or ignores it.
  if (await chmod(data, 0o700).then(isPrivate, () => false)) return;
  throw new GridError('DATABASE', `${path.dirname(data)} cannot hold PostgreSQL’s files, because a folder there cannot be made private.`, {
    fix: `Windows drives in WSL and many shares keep no file modes, so ${OTHER_FOLDER_ADVICE}, as in \`npm start -- --data ~/corpgrid-data\`.`,
  });
}

async function refuseOtherVersion(data: string, folder: ClusterFolder): Promise<void> {
  const isFolder = (await stat(data)).isDirectory();
  const version = isFolder ? (await readIfPresent(path.join(data, 'PG_VERSION')))?.trim() : undefined;
  if (version === MAJOR) return;
  const what = !version ? 'are not a PostgreSQL cluster' : `belong to PostgreSQL ${version}`;
  throw new GridError('DATABASE', `The files in ${data} ${what}; this CorpGrid needs those of PostgreSQL ${MAJOR}.`, {
    path: data,
    fix: `Start the CorpGrid that wrote them to export them, or ${startOverAdvice(data, folder)}. If only their file PG_VERSION is damaged, write ${MAJOR} into it.`,
  });
}

/** The server's user may have changed since the last run, and PostgreSQL requires that it owns the files. */
async function takeOwnership(data: string, runAs: RunAs): Promise<void> {
  const owner = fileOwner(runAs);
  if (owner === null || process.getuid?.() !== 0 || (await stat(data)).uid === owner) return;
  await refuseRunning(data);
  await chownTree(data, owner, runAs.ids.gid ?? 0);
}

/** A cluster's files must not be moved or change owner while a server uses them. */
async function refuseRunning(data: string): Promise<void> {
  const lock = await readPostmasterPid(data);
  if (lock === null || !(await mayBeRunning(lock, data))) return;
  throw new GridError(
    'DATABASE',
    `A PostgreSQL server (process ${lock.pid}) is still using ${data}, whose files must be moved or change owner.`,
    {
      path: data,
      fix: `Stop it ("kill -INT ${lock.pid}") and start again.`,
    },
  );
}

async function syncFiles(binaries: Binaries, runAs: RunAs, data: string): Promise<void> {
  const result = await runProgram([...runAs.prefix, binaries.initdb, '--sync-only', '-D', data], runAs.ids);
  if (result.status !== 0)
    throw new GridError('DATABASE', `The moved database could not be written to disk: ${result.stderr.trim()}`, { path: data });
}

/** The owner of the cluster's files can replace a lost password, in single-user mode. */
async function readSecret({ binaries, runAs, data, secret: file }: NewCluster, log: DatabaseLog | undefined): Promise<string> {
  const secret = (await readIfPresent(file))?.trim();
  if (secret !== undefined && secret !== '') return secret;
  const password = randomBytes(24).toString('hex');
  const command = [...runAs.prefix, binaries.postgres, '--single', '-D', data, '-c', 'exit_on_error=on', DATABASE];
  const result = await runProgram(command, runAs.ids, `alter role ${ROLE} password '${password}'\n`);
  if (result.status !== 0) {
    throw new GridError('DATABASE', `The password of the embedded PostgreSQL is missing: ${file}.\n${result.stderr.trim()}`, {
      path: file,
      fix: `Put the file back, or ${RESTORE_ADVICE}.`,
    });
  }
  await writeFile(file, Buffer.from(password), { mode: 0o600, flush: true });
  log?.warn({ file }, 'The password of the database was missing; a new one is set.');
  return password;
}

function missingFilesError(data: string, folder: ClusterFolder): GridError {
  return new GridError('DATABASE', `The files of the embedded PostgreSQL are missing: ${data}.`, {
    path: data,
    fix: `Put them back (is their disk mounted?), or delete ${folder.state} to start with an empty database.`,
  });
}

/** The advice for starting over. The state file must be removed too. */
function startOverAdvice(data: string, folder: ClusterFolder): string {
  return `move ${data} and ${folder.state} away to start with an empty database`;
}
