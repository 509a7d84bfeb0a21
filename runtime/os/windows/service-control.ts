import { WIN } from './declarations.ts';
import { loadWin32, mustOpen, wideString, Win32Error } from './win32.ts';

/** A process's side of Windows' service control manager. */

/**
 * Runs `serve` as the service that Windows has started this process for, and reports it as stopped when `serve` has ended.
 *
 * @param serve its signal aborts when the service is to stop, or before a shutdown, while the network still works
 * @returns false if Windows has not started this process as a service
 */
export async function runAsService(name: string, serve: (stopping: AbortSignal) => Promise<void>): Promise<boolean> {
  const win32 = loadWin32();
  const { koffi } = win32;
  const stopping = new AbortController();
  let handle: bigint;

  function report(dwCurrentState: number): void {
    const dwControlsAccepted = dwCurrentState === WIN.SERVICE_RUNNING ? WIN.SERVICE_ACCEPT_STOP | WIN.SERVICE_ACCEPT_PRESHUTDOWN : 0;
    win32.call('SetServiceStatus', handle, { dwServiceType: WIN.SERVICE_WIN32_OWN_PROCESS, dwCurrentState, dwControlsAccepted });
  }

  function control(code: number): void {
    if (code !== WIN.SERVICE_CONTROL_STOP && code !== WIN.SERVICE_CONTROL_PRESHUTDOWN) return;
    report(WIN.SERVICE_STOP_PENDING);
    stopping.abort();
  }

  function main(): void {
    handle = mustOpen(win32, 'RegisterServiceCtrlHandlerW', name, koffi.register(control, koffi.pointer(koffi.proto('void', ['DWORD']))));
    report(WIN.SERVICE_RUNNING);
    void serve(stopping.signal).finally(() => report(WIN.SERVICE_STOPPED));
  }

  // The dispatcher blocks its thread until the service has stopped. koffi runs the two callbacks on the main thread.
  const lpServiceProc = koffi.register(main, koffi.pointer(koffi.proto('void', ['DWORD', 'PVOID'])));
  const table = [
    { lpServiceName: name, lpServiceProc },
    { lpServiceName: null, lpServiceProc: null },
  ];
  return (await win32.callAsync('StartServiceCtrlDispatcherW', table)) !== 0;
}

/**
 * From its next start, the service has only the privilege that every user has. By default it would have SeImpersonatePrivilege too, which
 * is enough to become SYSTEM. It needs an administrator.
 */
export function removePrivileges(name: string): void {
  const win32 = loadWin32();
  const manager = mustOpen(win32, 'OpenSCManagerW', null, null, WIN.SC_MANAGER_CONNECT);
  const service = mustOpen(win32, 'OpenServiceW', manager, name, WIN.SERVICE_CHANGE_CONFIG);
  const pmszRequiredPrivileges = wideString('SeChangeNotifyPrivilege\0');
  const privileges = win32.koffi.as({ pmszRequiredPrivileges }, 'SERVICE_REQUIRED_PRIVILEGES_INFOW *');
  if (win32.call('ChangeServiceConfig2W', service, WIN.SERVICE_CONFIG_REQUIRED_PRIVILEGES_INFO, privileges) !== 0) return;
  const code = win32.call('GetLastError');
  // Only Wine, which enforces no privileges, does not know this setting.
  if (code !== WIN.ERROR_INVALID_LEVEL) throw new Win32Error('ChangeServiceConfig2W', code);
}
