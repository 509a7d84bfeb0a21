import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { GridError } from '#runtime/errors.ts';
import { removeEmptyFolders } from '#runtime/os/remove-empty-folders.ts';

import {
  AGENT_STOP_SECONDS,
  mustRun,
  type Service,
  type ServiceContext,
  type ServiceManager,
  type ServiceRole,
  SERVICE_ROLES,
} from './service.ts';

/** A unit competes for CPU time as a group, whatever its nice value, so the agent gets a slice with a low weight. */
const SLICE = 'corpgrid.slice';
const SLICE_UNIT = '[Unit]\nDescription=CorpGrid jobs and models\nStopWhenUnneeded=yes\n\n[Slice]\nCPUWeight=10\n';
/** In a unit: lingering was off before CorpGrid turned it on, so the last service to be removed turns it off again. */
const LINGER_MARK = '# CorpGrid enabled lingering for this user.\n';

const unitOf = (role: ServiceRole): string => `corpgrid-${role}.service`;

/** systemd.syntax(7). Specifiers are expanded inside quotes too. */
const quote = (text: string): string => `"${text.replaceAll(/["\\]/g, '\\$&').replaceAll('%', '%%')}"`;

/** A system unit for root, and a user unit for everybody else. */
export function systemd(context: ServiceContext): ServiceManager {
  const { uid, user, home, environment, root, run } = context;
  const isSystem = uid === 0;
  const scope = isSystem ? [] : ['--user'];
  const folder = isSystem
    ? path.join(root, 'etc/systemd/system')
    : path.join(environment['XDG_CONFIG_HOME'] || path.join(home, '.config'), 'systemd/user');
  const target = isSystem ? 'multi-user.target' : 'default.target';
  const fileOf = (role: ServiceRole): string => path.join(folder, unitOf(role));
  const systemctl = (...args: string[]): Promise<void> => mustRun(context, 'systemctl', [...scope, ...args]);

  async function enabledLingering(): Promise<boolean> {
    const units = await Promise.all(SERVICE_ROLES.map((role) => readFile(fileOf(role), 'utf8').catch(() => '')));
    return units.some((unit) => unit.includes(LINGER_MARK));
  }

  /** Without lingering, a user's units run only while the user is logged in. */
  async function linger(): Promise<'not needed' | 'enabled' | 'refused'> {
    if (isSystem) return 'not needed';
    const { output } = await run('loginctl', ['show-user', user, '--property=Linger']);
    if (output === 'Linger=yes') return (await enabledLingering()) ? 'enabled' : 'not needed';
    return (await run('loginctl', ['--no-ask-password', 'enable-linger', user])).ok ? 'enabled' : 'refused';
  }

  function render({ role, command, folder: workingFolder, environment: variables }: Service): string {
    const hasAgent = role === 'agent' || command.includes('--with-agent');
    return [
      '[Unit]',
      `Description=CorpGrid ${role}`,
      ...(isSystem ? ['After=network-online.target', 'Wants=network-online.target'] : []),
      'StartLimitIntervalSec=0',
      '',
      '[Service]',
      // Through env, because systemd refuses a program whose path contains a quote. It would expand variables in the arguments.
      `ExecStart=/usr/bin/env ${command.map((part) => quote(part).replaceAll('$', () => '$$')).join(' ')}`,
      `WorkingDirectory=${workingFolder.replaceAll('%', '%%')}`,
      ...Object.entries(variables).map(([name, value]) => `Environment=${quote(`${name}=${value}`)}`),
      'Restart=on-failure',
      'RestartSec=10',
      // The main process stops its children in order.
      'KillMode=mixed',
      `TimeoutStopSec=${hasAgent ? AGENT_STOP_SECONDS : 60}`,
      'KeyringMode=private',
      // Without delegation the agent has no cgroups, and systemd stops the whole service when the kernel kills one job for its memory.
      ...(hasAgent ? ['Delegate=yes'] : []),
      ...(role === 'agent' ? [`Slice=${SLICE}`] : []),
      '',
      '[Install]',
      `WantedBy=${target}`,
      '',
    ].join('\n');
  }

  return {
    render,
    async check() {
      const { ok, output } = await run('systemctl', [...scope, 'show', '--property=Version']);
      // In a chroot, systemctl ignores the request and succeeds.
      if (ok && output.includes('Version=')) return;
      throw new GridError('BAD_CONFIGURATION', `systemd cannot be reached: ${output}`, {
        fix: isSystem ? 'use a machine that runs systemd' : `log in as ${user} directly (not with su or sudo -u), or run this as root`,
      });
    },
    async install(service) {
      const { role } = service;
      const lingering = await linger();
      await mkdir(folder, { recursive: true });
      await writeFile(fileOf(role), (lingering === 'enabled' ? LINGER_MARK : '') + render(service));
      if (role === 'agent') await writeFile(path.join(folder, SLICE), SLICE_UNIT);
      await systemctl('daemon-reload');
      await systemctl('enable', unitOf(role));
      await systemctl('restart', unitOf(role));
      return [
        `log: journalctl ${[...scope, '-u', unitOf(role)].join(' ')}`,
        ...(lingering === 'refused'
          ? [`it runs only while ${user} is logged in; \`sudo loginctl enable-linger ${user}\` changes that`]
          : []),
      ];
    },
    async uninstall(role) {
      if (!existsSync(fileOf(role))) return false;
      const wasLingering = await enabledLingering();
      await systemctl('disable', '--now', unitOf(role));
      await rm(fileOf(role));
      if (role === 'agent') await rm(path.join(folder, SLICE), { force: true });
      await systemctl('daemon-reload');
      if (wasLingering && !(await enabledLingering())) await run('loginctl', ['--no-ask-password', 'disable-linger', user]);
      if (!isSystem) await removeEmptyFolders(path.join(folder, `${target}.wants`), home);
      return true;
    },
    stop: (role) => systemctl('stop', unitOf(role)),
    start: (role) => systemctl('start', unitOf(role)),
    async status(role) {
      // The Debian package's unit has the same name, so one in /etc would hide it.
      const packaged = path.join(root, 'lib/systemd/system', unitOf(role));
      const definition = isSystem && !existsSync(fileOf(role)) && existsSync(packaged) ? packaged : fileOf(role);
      const installed = existsSync(definition);
      const running = installed && (await run('systemctl', [...scope, 'is-active', unitOf(role)])).output === 'active';
      return { installed, running, definition };
    },
  };
}
