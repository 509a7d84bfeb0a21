import type { ChildProcess } from 'node:child_process';

import { OFFSETS, WIN } from './declarations.ts';
import { loadWin32, type Win32 } from './win32.ts';

/** Room for 8,000 process ids, more than a job may have. */
const LIST_BYTES = 64 * 1024;

/** The name of the Windows Job Object in which the sandbox's launcher process with this pid runs its program. */
export const jobNameOf = (launcher: number): string => `corpgrid.job.${launcher}`;

/** Empty if the process has no such job, or not yet. */
function processesOf(win32: Win32, launcher: number): number[] {
  const job = win32.open('OpenJobObjectW', WIN.JOB_OBJECT_QUERY, 0, jobNameOf(launcher));
  if (job === null) return [];
  const bytes = Buffer.alloc(LIST_BYTES);
  win32.call('QueryInformationJobObject', job, WIN.JobObjectBasicProcessIdList, bytes, bytes.length, null);
  win32.call('CloseHandle', job);
  const { NumberOfProcessIdsInList: count, ProcessIdList: list } = OFFSETS.JOBOBJECT_BASIC_PROCESS_ID_LIST;
  return Array.from({ length: bytes.readUInt32LE(count) }, (_, n) => bytes.readUInt32LE(list + 8 * n));
}

/** Suspends a child and all processes of its job, and returns the function that resumes them. If one denies the access, the child is killed. */
export function suspendChild(child: ChildProcess): () => void {
  const win32 = loadWin32();
  const seen = new Set<number>();
  const handles = [] as bigint[];
  const root = child.pid ?? 0;
  const isRunning = child.exitCode === null && child.signalCode === null;
  // A process may start another before it is suspended, so the list is read until it has no new one.
  for (let found = isRunning ? [root] : []; found.length > 0; found = processesOf(win32, root).filter((pid) => !seen.has(pid))) {
    for (const pid of found) {
      seen.add(pid);
      const handle = win32.open('OpenProcess', WIN.PROCESS_SUSPEND_RESUME, 0, pid);
      if (handle !== null) {
        handles.push(handle);
        win32.call('NtSuspendProcess', handle);
      } else if (win32.call('GetLastError') === WIN.ERROR_ACCESS_DENIED) child.kill();
    }
  }
  return () => {
    for (const handle of handles.splice(0)) for (const name of ['NtResumeProcess', 'CloseHandle'] as const) win32.call(name, handle);
  };
}
