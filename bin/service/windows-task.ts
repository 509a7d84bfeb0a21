import { rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { GridError } from '#runtime/errors.ts';

import { escapeXml, mustRun, type Service, type ServiceContext, type ServiceManager, type ServiceRole } from './service.ts';

const nameOf = (role: ServiceRole): string => `CorpGrid ${role}`;
const logOf = ({ folder }: Service): string => path.win32.join(folder, 'service.log');

/** Quotes for cmd.exe and for the C runtime, which reads backslashes before a quote as escapes. cmd.exe cannot pass on `"` and `%`. */
function quote(text: string): string {
  if (/["%]/.test(text)) {
    throw new GridError('BAD_CONFIGURATION', `${text} cannot be an argument of a Windows task`, { fix: 'use a value without " and %' });
  }
  return `"${text.replace(/\\+$/, '$&$&')}"`;
}

/** PowerShell that ends a task's process tree. Older systems report the scheduler's own process, which must stay. */
function endProcesses(task: string): string {
  const running = `$s = New-Object -ComObject Schedule.Service; $s.Connect(); $s.GetRunningTasks(1) | Where-Object Name -eq '${task}'`;
  return `${running} | ForEach-Object { if ((Get-Process -Id $_.EnginePID).Name -eq 'conhost') { taskkill /T /F /PID $_.EnginePID } }`;
}

/**
 * A task that starts at the user's logon. A Windows service would run in session 0, where it cannot see whether the machine is in use.
 * The task is started again every five minutes unless it is running, because Task Scheduler does not restart a program that fails later.
 * Priority 4 is that of ordinary programs; the default, 7, would slow the heartbeat whenever jobs use the CPU and the disk.
 */
export function windowsTask(context: ServiceContext): ServiceManager {
  const { user, run } = context;
  const isInstalled = async (role: ServiceRole): Promise<boolean> => (await run('schtasks', ['/Query', '/TN', nameOf(role)])).ok;

  /** `/End` alone ends only conhost, and leaves Node running. A disabled task is not started again by its trigger. */
  async function stop(role: ServiceRole): Promise<void> {
    await run('schtasks', ['/Change', '/TN', nameOf(role), '/DISABLE']);
    await run('powershell', ['-NoProfile', '-NonInteractive', '-Command', endProcesses(nameOf(role))]);
    await run('schtasks', ['/End', '/TN', nameOf(role)]);
  }

  function render(service: Service): string {
    // conhost hides the console window, and cmd.exe redirects the output.
    const line = `--headless cmd.exe /d /s /c "${service.command.map(quote).join(' ')} >>${quote(logOf(service))} 2>&1"`;
    const repeat = '<Repetition><Interval>PT5M</Interval></Repetition>';
    return `<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <RegistrationInfo><Description>${nameOf(service.role)}</Description></RegistrationInfo>
  <Triggers>
    <LogonTrigger>${repeat}<UserId>${escapeXml(user)}</UserId></LogonTrigger>
    <RegistrationTrigger>${repeat}</RegistrationTrigger>
  </Triggers>
  <Principals>
    <Principal id="User">
      <UserId>${escapeXml(user)}</UserId>
      <LogonType>InteractiveToken</LogonType>
      <RunLevel>LeastPrivilege</RunLevel>
    </Principal>
  </Principals>
  <Settings>
    <MultipleInstancesPolicy>IgnoreNew</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
    <Priority>4</Priority>
  </Settings>
  <Actions Context="User">
    <Exec>
      <Command>%SystemRoot%\\System32\\conhost.exe</Command>
      <Arguments>${escapeXml(line)}</Arguments>
      <WorkingDirectory>${escapeXml(service.folder)}</WorkingDirectory>
    </Exec>
  </Actions>
</Task>
`;
  }

  return {
    render,
    async check() {
      const { ok, output } = await run('schtasks', ['/Query', '/?']);
      if (!ok) throw new GridError('BAD_CONFIGURATION', `the Task Scheduler cannot be reached: ${output}`);
    },
    async install(service) {
      const name = nameOf(service.role);
      const file = path.join(service.folder, 'task.xml');
      await writeFile(file, `\ufeff${render(service)}`, 'utf16le');
      try {
        if (await isInstalled(service.role)) await stop(service.role);
        // The registration trigger starts it.
        await mustRun(context, 'schtasks', ['/Create', '/F', '/TN', name, '/XML', file]);
      } finally {
        await rm(file);
      }
      return [`log: ${logOf(service)}`, `it runs while ${user} is logged in`];
    },
    async uninstall(role) {
      if (!(await isInstalled(role))) return false;
      await stop(role);
      await mustRun(context, 'schtasks', ['/Delete', '/F', '/TN', nameOf(role)]);
      return true;
    },
    stop,
    async start(role) {
      await mustRun(context, 'schtasks', ['/Change', '/TN', nameOf(role), '/ENABLE']);
      await mustRun(context, 'schtasks', ['/Run', '/TN', nameOf(role)]);
    },
    async status(role) {
      const installed = await isInstalled(role);
      // schtasks translates the state, and PowerShell does not.
      const query = ['-NoProfile', '-NonInteractive', '-Command', `(Get-ScheduledTask -TaskName '${nameOf(role)}').State`];
      return { installed, running: installed && (await run('powershell', query)).output === 'Running', definition: nameOf(role) };
    },
  };
}
