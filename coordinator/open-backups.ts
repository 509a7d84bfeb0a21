import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';

import { privateKeyOf } from '#runtime/identity/keys.ts';
import { lowerPriority } from '#runtime/os/priority.ts';
import type { BackupOptions, BackupReport } from '#store/dump/back-up-grid.ts';
import { openBackupFolder } from '#store/dump/backup-folder.ts';

import { DailyBackups } from './daily-backups.ts';
import type { Storage } from './open-storage.ts';
import type { Startup } from './startup.ts';

/** It has secrets, so the process gets it as a message and not as an argument. */
export interface BackupRequest extends Pick<BackupOptions, 'folder' | 'key' | 'at' | 'lastAt'>, Pick<Startup, 'dataFolder' | 's3'> {
  readonly databaseUrl: string;
}

export type BackupReply = { readonly report: BackupReport | null } | { readonly failure: string };

const PROGRAM = fileURLToPath(new URL('./backup.main.ts', import.meta.url));
/** The time that a stopped backup gets to remove its temporary files. The next backup removes what is left. */
const CLEANUP_MS = 5_000;

/** The backups of `--backup`, not started yet. @throws GridError BAD_CONFIGURATION */
export async function openBackups(startup: Startup, { database, services }: Storage): Promise<DailyBackups | undefined> {
  const { backupFolder: folder, dataFolder, s3, host, log, shutdown } = startup;
  if (folder === undefined) return undefined;
  const key = { publicKey: services.key.publicKey, pem: privateKeyOf(services.key).export({ format: 'pem', type: 'pkcs8' }) };
  const backups = new DailyBackups({
    host,
    log,
    readLast: async () => (await openBackupFolder(folder, key.publicKey))?.at ?? null,
    backUp: (signal, lastAt) =>
      backUpInProcess({ folder, key, at: host.clock.wall(), lastAt, dataFolder, s3, databaseUrl: database.url }, host, signal),
  });
  await backups.checkFolder();
  shutdown.add('backups', () => backups.stop());
  return backups;
}

/** Makes a backup in a process of low priority, so that it takes neither the coordinator's thread nor its memory. */
async function backUpInProcess(request: BackupRequest, { scheduler }: Startup['host'], signal: AbortSignal): Promise<BackupReport | null> {
  signal.throwIfAborted();
  const child = fork(PROGRAM, {
    execArgv: ['--no-warnings'],
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    // Linux divides CPU time among sessions first, so a low priority takes effect only in a session of its own.
    detached: process.platform !== 'win32',
  });
  lowerPriority(child.pid);
  let reply: BackupReply | undefined;
  let timer: { cancel(): void } | undefined;
  child.on('message', (message: BackupReply) => void (reply = message));
  // A message fails only if the process has ended, which is reported below.
  const send = (message: BackupRequest | 'stop'): void => void (child.connected && child.send(message, () => {}));
  function stop(): void {
    send('stop');
    timer = scheduler.after(CLEANUP_MS, () => void child.kill('SIGKILL'));
  }
  send(request);
  signal.addEventListener('abort', stop);
  try {
    await once(child, 'close');
  } finally {
    signal.removeEventListener('abort', stop);
    timer?.cancel();
  }
  if (reply === undefined) throw new Error(`its process ended with ${child.signalCode ?? `exit code ${child.exitCode}`}`);
  if ('failure' in reply) throw new Error(reply.failure);
  return reply.report;
}
