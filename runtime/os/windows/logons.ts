import { OFFSETS, WIN } from './declarations.ts';
import { loadWin32, Win32Error } from './win32.ts';

/** Windows starts sihost.exe for each user who logs on to a desktop, whatever the shell is. */
const SHELL = /^(?:sihost|explorer)\.exe$/i;
/** STATUS_INFO_LENGTH_MISMATCH */
const TOO_SMALL = 0xc000_0004 | 0;
const FIELD_OFFSETS = OFFSETS.SYSTEM_PROCESS_INFORMATION;

let table = Buffer.alloc(0);

/**
 * The sessions in which a user is logged on, at the screen or over Remote Desktop. They are found by their processes, because
 * WTSEnumerateSessions needs a permission for each session that a virtual account lacks.
 *
 * @throws Win32Error
 */
export function userSessions(): number[] {
  // Session 0 has only services and their children, such as jobs.
  return [...new Set(listProcesses().flatMap(({ session, name }) => (session !== 0 && SHELL.test(name) ? session : [])))];
}

/** `startedAt` is in ms since 1970, and the normal `priority` is 8. */
type WindowsProcess = Record<'pid' | 'parent' | 'session' | 'priority' | 'cpuMs' | 'startedAt', number> & { name: string };

/** @throws Win32Error */
export function listProcesses(): WindowsProcess[] {
  const win32 = loadWin32();
  for (const needed: [number] = [0]; ; table = Buffer.alloc(2 * needed[0])) {
    const status = win32.call('NtQuerySystemInformation', WIN.SystemProcessInformation, table, table.length, needed);
    if (status === 0) break;
    if (status !== TOO_SMALL) throw new Win32Error('NtQuerySystemInformation', status);
  }
  const processes: WindowsProcess[] = [];
  for (let at = 0, next = -1; next !== 0; at += next) {
    next = table.readUInt32LE(at + FIELD_OFFSETS.NextEntryOffset);
    const length = table.readUInt16LE(at + FIELD_OFFSETS['ImageName.Length']) / 2;
    const ms = (offset: number): number => Number(table.readBigInt64LE(at + offset) / 10_000n);
    processes.push({
      pid: table.readUInt32LE(at + FIELD_OFFSETS.UniqueProcessId),
      parent: table.readUInt32LE(at + FIELD_OFFSETS.InheritedFromUniqueProcessId),
      session: table.readUInt32LE(at + FIELD_OFFSETS.SessionId),
      priority: table.readInt32LE(at + FIELD_OFFSETS.BasePriority),
      cpuMs: ms(FIELD_OFFSETS.UserTime) + ms(FIELD_OFFSETS.KernelTime),
      startedAt: Date.UTC(1601, 0) + ms(FIELD_OFFSETS.CreateTime),
      name: length === 0 ? '' : win32.koffi.decode.string16(table.readBigUInt64LE(at + FIELD_OFFSETS['ImageName.Buffer']), length),
    });
  }
  return processes;
}
