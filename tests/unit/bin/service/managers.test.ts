import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { parseEnv } from 'node:util';

import { describe, expect, it } from 'vitest';

import { agentCommand } from '#bin/commands/agent/agent-command.ts';
import { upCommand } from '#bin/commands/coordinator/up-command.ts';
import { proxyCommand } from '#bin/commands/models/proxy-command.ts';
import { environmentFile, refuseForeignService, whileStopped } from '#bin/service/install-service.ts';
import { launchd } from '#bin/service/launchd.ts';
import { argumentsExcept, parseOptionsOf } from '#bin/service/service-arguments.ts';
import type { CommandResult, Service, ServiceContext } from '#bin/service/service.ts';
import { systemd } from '#bin/service/systemd.ts';
import { windowsTask } from '#bin/service/windows-task.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const AGENT: Service = {
  role: 'agent',
  command: ['/home/a b/node', '/home/a b/start.mjs', 'agent', '--site=R&D <"100%"> $HOME\\'],
  folder: '/home/a b/service',
  environment: { PATH: '/usr/bin:/bin' },
};
const ON_WINDOWS: Service = { ...AGENT, command: ['C:\\a b\\node.exe', 'agent', '--models=C:\\R&D\\'], folder: 'C:\\a b\\service' };

/** A temporary home and /etc, and a service manager that records its calls and gives these answers. */
async function double(uid: number, answer: (call: string) => Partial<CommandResult> = () => ({})) {
  const home = await temporaryFolder('service');
  const calls: string[] = [];
  const run: ServiceContext['run'] = (program, args) => {
    const call = [program, ...args].join(' ').replaceAll(home, '~');
    calls.push(call);
    return Promise.resolve({ ok: true, output: '', ...answer(call) });
  };
  const context: ServiceContext = { uid, user: 'ann', home, environment: {}, root: home, run };
  return {
    context,
    calls,
    home,
    files: async () => (await readdir(home, { recursive: true })).filter((name) => path.extname(name) !== ''),
  };
}

describe('service definitions', () => {
  it('match their golden files', async () => {
    const { context } = await double(1000);
    await expect(systemd(context).render(AGENT)).toMatchFileSnapshot('golden/user-agent.service');
    await expect(systemd({ ...context, uid: 0 }).render({ ...AGENT, role: 'coordinator' })).toMatchFileSnapshot(
      'golden/system-coordinator.service',
    );
    await expect(launchd(context).render(AGENT)).toMatchFileSnapshot('golden/agent.plist');
    await expect(windowsTask({ ...context, user: 'CORP\\ann' }).render(ON_WINDOWS)).toMatchFileSnapshot('golden/agent-task.xml');
    expect(() => windowsTask(context).render(AGENT)).toThrow('cannot be an argument of a Windows task');
  });
});

describe('systemd', () => {
  it('installs a system unit and a slice for root, and removes both', async () => {
    const { context, calls, files } = await double(0);
    const manager = systemd(context);
    await manager.install(AGENT);
    expect(await files()).toEqual(['etc/systemd/system/corpgrid-agent.service', 'etc/systemd/system/corpgrid.slice']);
    expect([await manager.uninstall('agent'), await manager.uninstall('agent'), await files()]).toEqual([true, false, []]);
    const unit = 'corpgrid-agent.service';
    const expected = ['daemon-reload', `enable ${unit}`, `restart ${unit}`, `disable --now ${unit}`, 'daemon-reload'];
    expect(calls).toEqual(expected.map((call) => `systemctl ${call}`));
  });

  it('delegates a cgroup to a coordinator with a local agent, which keeps its normal CPU weight', async () => {
    const unit = systemd((await double(0)).context).render({ ...AGENT, role: 'coordinator', command: ['node', 'up', '--with-agent'] });
    expect(unit).toContain('\nDelegate=yes\n');
    expect(unit).not.toContain('Slice=');
  });

  it('does not let a unit of root hide that of the Debian package', async () => {
    const { context, home } = await double(0);
    await mkdir(path.join(home, 'lib/systemd/system'), { recursive: true });
    await writeFile(path.join(home, 'lib/systemd/system/corpgrid-agent.service'), '');
    const folder = path.join(home, 'service');
    await expect(refuseForeignService(systemd(context), 'agent', folder)).rejects.toThrow('belongs to another installation');
    await expect(refuseForeignService(systemd({ ...context, uid: 1000 }), 'agent', folder)).resolves.toBeUndefined();
  });

  it.each([
    [false, 1],
    [true, 0],
  ])('turns lingering off with the last service only if it was off before (was on: %s)', async (wasOn, times) => {
    const { context, calls, home } = await double(1000, (call) =>
      call.includes('show-user')
        ? { output: `Linger=${wasOn || calls.some((each) => each.includes('enable-linger')) ? 'yes' : 'no'}` }
        : {},
    );
    const manager = systemd(context);
    const disabled = (): string[] => calls.filter((call) => call.includes('disable-linger'));
    await manager.install(AGENT);
    await manager.install({ ...AGENT, role: 'coordinator' });
    await manager.uninstall('agent');
    expect(disabled()).toEqual([]);
    await manager.uninstall('coordinator');
    expect(disabled()).toHaveLength(times);
    expect(await readdir(home)).toEqual([]);
  });

  it('reports refused lingering, a missing user manager and a failed command', async () => {
    const noLinger = await double(1000, (call) => ({ ok: !call.startsWith('loginctl') }));
    expect((await systemd(noLinger.context).install(AGENT)).join()).toContain('sudo loginctl enable-linger ann');
    const { context } = await double(1000, () => ({ ok: false, output: 'Failed to connect to bus' }));
    await expect(systemd(context).check()).rejects.toThrow('systemd cannot be reached: Failed to connect to bus');
    await expect(systemd(context).install(AGENT)).rejects.toThrow('`systemctl --user daemon-reload` failed');
  });

  it('starts a running service again when its replacement fails', async () => {
    const { context, calls } = await double(0, (call) => (call.includes('is-active') ? { output: 'active' } : {}));
    await systemd(context).install(AGENT);
    await expect(whileStopped(systemd(context), 'agent', () => Promise.reject(new Error('no')))).rejects.toThrow('no');
    expect(calls.slice(-2)).toEqual(['systemctl stop corpgrid-agent.service', 'systemctl start corpgrid-agent.service']);
  });
});

describe('launchd', () => {
  it('bootstraps the agent in the user’s session, and boots it out before it replaces or removes it', async () => {
    let isLoaded = false;
    const { context, calls, files } = await double(501, (call) => {
      if (call.includes(' boot')) isLoaded = call.includes('bootstrap');
      return call.includes(' print ') ? { ok: isLoaded, output: isLoaded ? 'gui/501/corpgrid.agent = {\n\tstate = running\n}' : '' } : {};
    });
    const manager = launchd(context);
    await manager.install(AGENT);
    await manager.install(AGENT);
    expect(await manager.status('agent')).toMatchObject({ installed: true, running: true });
    expect([await manager.uninstall('agent'), await files()]).toEqual([true, []]);
    const [bootstrap, bootout] = ['bootstrap gui/501 ~/Library/LaunchAgents/corpgrid.agent.plist', 'bootout gui/501/corpgrid.agent'];
    expect(calls.filter((call) => call.includes(' boot'))).toEqual(
      [bootstrap, bootout, bootstrap, bootout].map((call) => `launchctl ${call}`),
    );
  });
});

describe('the Windows task', () => {
  it('is registered from a UTF-16 file, and ended before it is deleted', async () => {
    let registered: Buffer | undefined;
    const { context, calls, home, files } = await double(-1, (call) => {
      if (call.includes('/Query')) return { ok: registered !== undefined };
      return call.startsWith('powershell') ? { output: 'Running' } : {};
    });
    const manager = windowsTask({
      ...context,
      async run(program, args) {
        if (args.includes('/Create')) registered = await readFile(args.at(-1) ?? '');
        return context.run(program, args);
      },
    });
    expect(await manager.uninstall('agent')).toBe(false);
    await manager.install({ ...ON_WINDOWS, folder: home });
    expect(registered?.toString('utf16le')).toMatch(/^\ufeff<\?xml/);
    expect(await manager.status('agent')).toEqual({ installed: true, running: true, definition: 'CorpGrid agent' });
    expect([await manager.uninstall('agent'), await files()]).toEqual([true, []]);
    expect(calls.slice(-4)).toEqual([
      'schtasks /Change /TN CorpGrid agent /DISABLE',
      expect.stringMatching(/^powershell .*'CorpGrid agent'.*taskkill \/T \/F/),
      'schtasks /End /TN CorpGrid agent',
      'schtasks /Delete /F /TN CorpGrid agent',
    ]);
    await manager.start('agent');
    expect(calls.slice(-2)).toEqual(['schtasks /Change /TN CorpGrid agent /ENABLE', 'schtasks /Run /TN CorpGrid agent']);
  });
});

describe('the options and the environment of a service', () => {
  it('repeats only the given options, with absolute paths', () => {
    const given = parseOptionsOf(agentCommand, ['--models', 'a', '/b', '--token', 't', '--site=-x', '--while-in-use']);
    const args = argumentsExcept(given, '--token');
    expect(args).toEqual(['--site=-x', `--models=${path.resolve('a')}`, '--models=/b', '--while-in-use']);
    expect(argumentsExcept(parseOptionsOf(agentCommand, args))).toEqual(args);
    expect(argumentsExcept(parseOptionsOf(upCommand, ['--no-ui', '--port', '1']))).toEqual(['--port=1', '--no-ui']);
  });

  it.each([['--slot'], ['pause'], ['--new-key'], ['--site=a\nExecStartPre=b']])('refuses %j', (arg) => {
    expect(() => parseOptionsOf(agentCommand, [arg])).toThrow(expect.objectContaining({ code: 'BAD_CONFIGURATION' }));
  });

  it('takes over the settings of its role as they are, and no credentials of the user', () => {
    const settings = { DATABASE_URL: String.raw`postgres://a:it's #"\n@b`, https_proxy: 'http://p:1' };
    const shell = { ...settings, CORPGRID_KEY: 'cg_1', CORPGRID_TOKEN: 'cgt_1', GITHUB_TOKEN: 'x' };
    expect(parseEnv(environmentFile('coordinator', shell))).toEqual(settings);
    expect(parseEnv(environmentFile('agent', shell))).toEqual({ https_proxy: 'http://p:1' });
  });

  it('gives the proxy its login in that file, and never in the definition', () => {
    const login = { CORPGRID_KEY: 'cg_a', CORPGRID_URL: 'https://grid', XDG_CONFIG_HOME: '/c' };
    expect(parseEnv(environmentFile('proxy', { ...login, CORPGRID_SECRETS_KEY: 's', HF_TOKEN: 't' }))).toEqual(login);
    expect(() => parseOptionsOf(proxyCommand, ['--key', 'cg_a'])).toThrow('other users could read the key');
  });

  it('does not drop the GPU settings that the local agent of a coordinator needs', () => {
    const settings = { CUDA_VISIBLE_DEVICES: '1', LD_LIBRARY_PATH: '/opt/cuda', GGML_VK_VISIBLE_DEVICES: '0', VK_DRIVER_FILES: '/a' };
    expect(parseEnv(environmentFile('coordinator', settings))).toEqual(settings);
  });

  it.each(['agent', 'coordinator'] as const)('keeps the package sources of the shell for the builds of its %s', (role) => {
    const sources = { CONDA_EXE: '/c', CONDA_CHANNELS: 'a', UV_DEFAULT_INDEX: 'b', PIP_INDEX_URL: 'c', npm_config_registry: 'd' };
    expect(parseEnv(environmentFile(role, { ...sources, CONDA_PREFIX: '/e', npm_config_prefix: '/f' }))).toEqual(sources);
  });
});
