import { existsSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { GridError } from '#runtime/errors.ts';

import { escapeXml, mustRun, type Service, type ServiceContext, type ServiceManager, type ServiceRole } from './service.ts';

const EXIT_TIMEOUT_SECONDS = 60;
const POLL_MS = 250;

const labelOf = (role: ServiceRole): string => `corpgrid.${role}`;
const logOf = ({ folder }: Service): string => path.join(folder, 'service.log');
const text = (value: string): string => `<string>${escapeXml(value)}</string>`;

/** launchd.plist(5). Without `ProcessType`, launchd throttles the program's CPU and I/O even while the machine is idle. */
function render(service: Service): string {
  const variables = Object.entries(service.environment).map(([name, value]) => `<key>${name}</key>${text(value)}`);
  return `<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">
<plist version="1.0">
<dict>
  <key>Label</key>${text(labelOf(service.role))}
  <key>ProgramArguments</key>
  <array>
${service.command.map((part) => `    ${text(part)}`).join('\n')}
  </array>
  <key>WorkingDirectory</key>${text(service.folder)}
  <key>EnvironmentVariables</key><dict>${variables.join('')}</dict>
  <key>StandardOutPath</key>${text(logOf(service))}
  <key>StandardErrorPath</key>${text(logOf(service))}
  <key>RunAtLoad</key><true/>
  <key>KeepAlive</key><dict><key>SuccessfulExit</key><false/></dict>
  <key>ExitTimeOut</key><integer>${EXIT_TIMEOUT_SECONDS}</integer>
  <key>ProcessType</key><string>Interactive</string>
</dict>
</plist>
`;
}

/** A LaunchAgent in the user's graphical session, which idle detection and Metal need. */
export function launchd(context: ServiceContext): ServiceManager {
  const { uid, user, home, run } = context;
  const domain = `gui/${uid}`;
  const fileOf = (role: ServiceRole): string => path.join(home, 'Library/LaunchAgents', `${labelOf(role)}.plist`);
  const print = (role: ServiceRole): ReturnType<typeof run> => run('launchctl', ['print', `${domain}/${labelOf(role)}`]);

  /** `bootout` may return before the program has exited, and `bootstrap` fails until then. */
  async function unload(role: ServiceRole): Promise<void> {
    if (!(await print(role)).ok) return;
    await run('launchctl', ['bootout', `${domain}/${labelOf(role)}`]);
    for (let waitedMs = 0; (await print(role)).ok; waitedMs += POLL_MS) {
      if (waitedMs > (EXIT_TIMEOUT_SECONDS + 5) * 1_000) throw new GridError('CONFLICT', `launchd did not stop ${labelOf(role)}`);
      await sleep(POLL_MS);
    }
  }

  return {
    render,
    async check() {
      if ((await run('launchctl', ['print-disabled', domain])).ok) return;
      throw new GridError('BAD_CONFIGURATION', `${user} has no graphical session on this machine`, {
        fix: 'run this without sudo, as a user who is logged in at the machine',
      });
    },
    async install(service) {
      const file = fileOf(service.role);
      await unload(service.role);
      await mkdir(path.dirname(file), { recursive: true });
      await writeFile(file, render(service), { mode: 0o644 });
      await mustRun(context, 'launchctl', ['bootstrap', domain, file]);
      return [`log: ${logOf(service)}`, `it runs while ${user} is logged in`];
    },
    async uninstall(role) {
      if (!existsSync(fileOf(role))) return false;
      await unload(role);
      await rm(fileOf(role));
      return true;
    },
    stop: unload,
    start: (role) => mustRun(context, 'launchctl', ['bootstrap', domain, fileOf(role)]),
    async status(role) {
      const installed = existsSync(fileOf(role));
      return { installed, running: installed && /^\s*state = running$/m.test((await print(role)).output), definition: fileOf(role) };
    },
  };
}
