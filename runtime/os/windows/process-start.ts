import { WIN } from './declarations.ts';
import { loadWin32 } from './win32.ts';

/** When a process was created, in Windows' own units; null if that is unknown. A process of the system or of another user is `foreign`. */
export function windowsStartOf(pid: number): string | null {
  try {
    const win32 = loadWin32();
    const handle = win32.open('OpenProcess', WIN.PROCESS_QUERY_LIMITED_INFORMATION, 0, pid);
    if (handle === null) return win32.call('GetLastError') === WIN.ERROR_ACCESS_DENIED ? 'foreign' : null;
    const created = Buffer.alloc(8);
    const ignored = Buffer.alloc(8);
    const isKnown = win32.call('GetProcessTimes', handle, created, ignored, ignored, ignored) !== 0;
    win32.call('CloseHandle', handle);
    return isKnown ? String(created.readBigUInt64LE()) : null;
  } catch {
    // koffi is missing, which `doctor` reports.
    return null;
  }
}
