import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, globSync, readFileSync, rmSync, statSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import path from 'node:path';
import { pipeline } from 'node:stream';

import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';

import type { AgentStatus } from '#agent/control/agent-status.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { transformOf } from '#tests/support/platforms/msi-transform.ts';
import { appContainerDoubles, Wine, type WineProcess } from '#tests/support/platforms/wine.ts';
import type { Ended } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { buildMsi } from '../../../scripts/package/windows.ts';

/** The life of one installation under Wine, in order. Wine enforces no rights, so the tables are checked for those. */

const FOLDER = 'C:\\Program Files\\CorpGrid';
const NODE = `${FOLDER}\\agent\\node\\node.exe`;
const CONNECTIONS = 'Software\\Microsoft\\Windows\\CurrentVersion\\Internet Settings\\Connections';
const SLOW = { timeout: 240_000 };

let grid: Grid;
let wine: Wine;
let first: string;
let device: string;
let sessionProgram: WineProcess;
const proxies: { readonly server: Server; readonly address: string; tunnels: number }[] = [];

/** Connects every tunnel to the grid, and serves a PAC script that names itself. */
async function startProxy(): Promise<(typeof proxies)[number]> {
  const server = createServer((_, response) => response.end(`function FindProxyForURL(url, host) { return "PROXY ${proxy.address}"; }`));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const proxy = { server, address: `127.0.0.1:${(server.address() as AddressInfo).port}`, tunnels: 0 };
  server.on('connect', (_, client) => {
    proxy.tunnels += 1;
    client.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(client, connect(Number(new URL(grid.url).port), '127.0.0.1'), client, () => undefined);
  });
  proxies.push(proxy);
  return proxy;
}

/** The binary value in which Windows keeps proxy settings: a version, a counter, flags, and strings with their lengths. */
async function setProxy(key: string, name: string, version: number, flags: number, ...strings: string[]): Promise<void> {
  const long = (value: number): Buffer => Buffer.from(Uint32Array.of(value).buffer);
  const bytes = Buffer.concat([version, 0, flags].map(long).concat(strings.flatMap((text) => [long(text.length), Buffer.from(text)])));
  await must('reg', 'add', `${key}\\${CONNECTIONS}`, '/v', name, '/t', 'REG_BINARY', '/d', bytes.toString('hex'), '/f');
}

async function must(...argv: string[]): Promise<string> {
  const ended = await wine.run(argv);
  expect(ended, argv.join(' ')).toMatchObject({ code: 0 });
  return ended.stdout;
}

const line = (text: string): Promise<Ended> => wine.run(['cmd', '/s', '/c', `"${text}"`], { windowsVerbatimArguments: true });
const msiexec = (args: string): Promise<Ended> => wine.run(['msiexec', args, '/qn /l*v C:\\msi.log'], { windowsVerbatimArguments: true });
const corpgrid = (args: string): Promise<Ended> => line(`"${FOLDER}\\bin\\corpgrid.cmd" ${args}`);
const status = async (): Promise<AgentStatus> => JSON.parse((await corpgrid('agent status --json')).stdout) as AgentStatus;
const textOf = (file: string): string => (existsSync(wine.pathOf(file)) ? readFileSync(wine.pathOf(file), 'utf8') : '');
const log = (): string => textOf(`${FOLDER}\\data\\service.log`);
const devices = async (): Promise<DeviceSummary[]> => (await grid.client.get('/api/devices')) as DeviceSummary[];
const newToken = async (): Promise<string> => ((await grid.client.post('/api/tokens', { name: 'desks' })) as { token: string }).token;
const connections = (): number => log().match(/"connected":true|connected=true/g)?.length ?? 0;

/** Wine derives a file's mode from its access list. */
const isForAll = (file: string): boolean => (statSync(wine.pathOf(file)).mode & 0o004) !== 0;
const tasks = (): string[] => globSync('system32/[Tt]asks/CorpGrid*', { cwd: wine.pathOf('C:\\windows') });

beforeEach(({ onTestFailed }) => onTestFailed(() => console.error(log().slice(-4_000))));

async function untilConnected(act: () => Promise<unknown>): Promise<void> {
  const before = connections();
  await act();
  await waitUntil('the agent connects', () => connections() > before, 60_000);
}

/** The files of the machine, with its registry, that contain the text in UTF-8 or UTF-16. Wine's own programs are left out. */
function filesWith(text: string): string[] {
  const pattern = text.split('').join('\\x00?');
  const skipped = ['dll', 'exe', 'msi'].map((ending) => `--exclude=*.${ending}`);
  const found = spawnSync('grep', ['-rlaP', ...skipped, pattern, '.'], {
    cwd: path.dirname(wine.pathOf('C:')),
    env: { ...process.env, LC_ALL: 'C' },
  });
  return found.stdout.toString().match(/.+/g) ?? [];
}

beforeAll(async () => {
  [grid, wine] = [await startGrid({ more: ['--tls', 'auto'] }), new Wine()];
  first = await buildMsi({
    version: '1.0.0',
    outputFolder: wine.pathOf('C:'),
    replaced: new Map([...(await appContainerDoubles()), ['old.txt', Buffer.from('old')]]),
  });
}, SLOW.timeout);

afterAll(async () => {
  wine.end();
  for (const { server } of proxies) server.close();
  await grid.end();
});

describe('its tables', () => {
  function rows(table: string): Record<string, string>[] {
    const [names = [], , , ...lines] = execFileSync('msiinfo', ['export', first, table], { encoding: 'utf8' })
      .replace(/\r\n$/, '')
      .split('\r\n')
      .map((each) => each.split('\t'));
    return lines.map((values) => Object.fromEntries(names.map((name, n) => [name, values[n] ?? ''])));
  }

  it('install a service under its own account, for the whole machine', () => {
    expect(rows('ServiceInstall')).toMatchObject([
      { StartName: 'NT SERVICE\\corpgrid-agent', Password: '', StartType: '2', ServiceType: '16' },
    ]);
    expect(rows('Property')).toContainEqual({ Property: 'ALLUSERS', Value: '1' });
  });

  it('never restart the machine', () => {
    expect(rows('Property')).toContainEqual({ Property: 'REBOOT', Value: 'ReallySuppress' });
  });

  it('take another build of the same version for an upgrade', () => {
    expect(rows('Upgrade')).toContainEqual(
      expect.objectContaining({ VersionMin: '0.0.0', VersionMax: '1.0.0', Attributes: String(256 + 512) }),
    );
  });

  it('hide the token from the log', () => {
    const users = rows('CustomAction').filter(({ Target }) => Target?.includes('[CORPGRID_TOKEN]'));
    expect(users.map(({ Type }) => Number(Type) & 0x2000)).toEqual([0x2000]);
    const hidden = rows('Property').find(({ Property }) => Property === 'MsiHiddenProperties')?.['Value'];
    expect(hidden?.split(';')).toEqual(expect.arrayContaining(['CORPGRID_TOKEN', users[0]?.['Action']]));
  });

  it('run the actions in the order that they need, and none in a repair', () => {
    const sequence = rows('InstallExecuteSequence').toSorted((a, b) => Number(a['Sequence']) - Number(b['Sequence']));
    const order =
      `FindRelatedProducts LaunchConditions InstallInitialize RemoveExistingProducts StopServices RemoveData RemoveFiles InstallFiles
      InstallServices Prepare Set_CORPGRID_TOKEN StartServices CreateTask PublishProduct ProtectTransforms InstallFinalize`.split(/\s+/);
    expect(sequence.map(({ Action = '' }) => Action).filter((action) => order.includes(action))).toEqual(order);
    for (const { Action, Target } of rows('CustomAction')) {
      expect(sequence.find((row) => row['Action'] === Action)?.['Condition']).toMatch(/^(?:NOT Installed|REMOVE~="ALL")/);
      expect(Target?.length).toBeLessThan(256);
    }
  });
});

it('refuses a value that would end its own argument', SLOW, async () => {
  expect((await msiexec(`/i C:\\${path.basename(first)} CORPGRID_OPTIONS="--name ""a b"""`)).code).not.toBe(0);
  expect(existsSync(wine.pathOf(FOLDER))).toBe(false);
});

it('installs silently, enrols through the proxy of the machine, and keeps no token', SLOW, async () => {
  const [proxy, token] = [await startProxy(), await newToken()];
  // WPAD is off, so that no test searches the network for a proxy.
  await setProxy('HKCU', 'DefaultConnectionSettings', 0x46, 1, '', '', '');
  await setProxy('HKLM', 'WinHttpSettings', 0x18, 3, proxy.address, '<local>');
  // The grid does not listen at this address, so only a proxy reaches it.
  const url = grid.url.replace(/\/\/[^:]+/, '//127.0.0.2');
  const properties = `CORPGRID_URL=${url} CORPGRID_PIN=${grid.pin} CORPGRID_TOKEN=${token} CORPGRID_LIMIT_DISK=2G`;
  const options = `CORPGRID_OPTIONS="--slots 1 --name 'Zoë 张'"`;
  await untilConnected(async () =>
    expect(await msiexec(`/i C:\\${path.basename(first)} ${properties} ${options}`)).toMatchObject({ code: 0 }),
  );
  const found = await devices();
  expect(found).toMatchObject([{ name: 'Zoë 张' }]);
  device = found[0]?.id ?? '';
  expect(proxy.tunnels).toBeGreaterThan(0);
  expect(filesWith(url)).toContain('./drive_c/Program Files/CorpGrid/settings/agent.conf');
  expect.soft(filesWith(token)).toEqual([]);
  expect.soft(log()).not.toMatch(/cannot/);
  expect(await must('reg', 'query', 'HKLM\\System\\CurrentControlSet\\Control\\Session Manager\\Environment', '/v', 'PATH')).toContain(
    `;${FOLDER}\\bin`,
  );
  expect.soft(tasks()).toHaveLength(1);
});

it('lets a user see, pause and limit the agent through its pipe', SLOW, async () => {
  expect(await corpgrid('agent pause --for 1h')).toMatchObject({ code: 0, stdout: expect.stringContaining('Zoë 张 is paused') });
  const again = await line(`set ERRORLEVEL=0& "${FOLDER}\\bin\\corpgrid.cmd" agent pause`);
  expect(again).toMatchObject({ code: 1, stderr: expect.stringContaining('already') });
  expect(await corpgrid('agent set --disk 9G')).toMatchObject({ code: 0 });
  expect(await status()).toMatchObject({ state: 'paused', disk: { limitBytes: 2 * 1024 ** 3 } });
  expect(await corpgrid('agent resume')).toMatchObject({ code: 0 });
  expect(await corpgrid('agent')).toMatchObject({ stderr: expect.stringContaining('Restart-Service corpgrid-agent') });
});

it('starts with the machine, and follows a PAC script', SLOW, async () => {
  const proxy = await startProxy();
  await setProxy('HKCU', 'DefaultConnectionSettings', 0x46, 5, '', '', `http://${proxy.address}/proxy.pac`);
  await untilConnected(async () => {
    wine.restart();
    await must('cmd', '/c', 'ver');
  });
  expect(proxy.tunnels).toBeGreaterThan(0);
  expect(await devices()).toMatchObject([{ id: device }]);
});

it('suspends all processes of a job while a user is present, or their session does not report', SLOW, async () => {
  const tick = "setInterval(() => fs.existsSync('C:/done') ? process.exit() : fs.appendFileSync('C:/ticks', '.'), 20)";
  const program = `fs.appendFileSync('C:/starts', '.'); child_process.spawnSync(process.execPath, ['-e', ${JSON.stringify(tick)}]); console.log('ended')`;
  wine.write('C:\\job', [['a.txt', '']]);
  const job = grid.corpgrid('run', '--os', 'windows', '--workdir', wine.pathOf('C:\\job'), '--', NODE, '-e', program);
  void job.then((ended) => ended.code === 0 || console.error(ended));
  async function runs(): Promise<void> {
    const before = textOf('C:\\ticks');
    await waitUntil('the job runs', () => textOf('C:\\ticks') !== before, 60_000);
  }
  async function isSuspended(): Promise<void> {
    await waitUntil(
      'the job is suspended',
      async () => {
        const before = textOf('C:\\ticks');
        return (await status()).state === 'in-use' && textOf('C:\\ticks') === before;
      },
      60_000,
    );
  }
  await runs();

  // Not a hard link: Wine names a process after the link through which its file is already mapped.
  copyFileSync(wine.pathOf(wine.node), wine.pathOf('C:\\sihost.exe'));
  const logon = wine.start(['C:\\sihost.exe', '-e', 'setInterval(() => {}, 1000)']);
  await isSuspended();

  // In place of five minutes without input.
  const idle = `const pipe = await (await import('./runtime/os/windows/pipes.js')).connectPipe('//./pipe/corpgrid-agent-sessions');
    setInterval(() => pipe.write('600000'), 250)`;
  const away = wine.start([NODE, '--input-type=module', '-e', idle], { cwd: `${FOLDER}\\agent` });
  await runs();

  // Wine runs no scheduled task.
  const task = readFileSync(wine.pathOf(`${FOLDER}\\agent\\session-task.xml`), 'utf16le');
  const [, script = ''] = /"%ProgramFiles%([^"]+\.js)"/.exec(task) ?? [];
  const start = (): WineProcess => wine.start([NODE, `C:\\Program Files${script}`]);
  sessionProgram = start();
  const press = "require('koffi').load('user32.dll').func('void keybd_event(uint8_t, uint8_t, uint32_t, uintptr_t)')(16, 0, 0, 0)";
  expect(await wine.run([NODE, '-e', press], { cwd: `${FOLDER}\\agent` })).toMatchObject({ code: 0 });
  await isSuspended();
  expect(await start().ended).toBe(0);
  expect.soft((await corpgrid('doctor')).stdout).toContain('the user is present');

  await Promise.all([logon, away, sessionProgram].map((each) => each.stop()));
  await runs();
  wine.write('C:', [['done', '']]);
  expect(await job).toMatchObject({ code: 0, stdout: expect.stringContaining('ended') });
  expect(textOf('C:\\starts')).toBe('.');
});

it('upgrades with a transform, keeps the device and the other settings, and refuses a downgrade', SLOW, async () => {
  const second = await buildMsi({ version: '1.0.1', outputFolder: wine.pathOf('C:') });
  const token = await newToken();
  wine.write('C:', [['company.mst', transformOf({ CORPGRID_TOKEN: token, CORPGRID_LIMIT_DISK: '3G' })]]);
  // Wine keeps no copy of a transform. This is where Windows does.
  const [code] = /(?<=ProductCode\t)\S+/.exec(execFileSync('msiinfo', ['export', second, 'Property'], { encoding: 'utf8' })) ?? [];
  const copies = `C:\\${globSync('windows/[Ii]nstaller', { cwd: wine.pathOf('C:') })[0]}\\${code}`;
  wine.write(copies, [['company.MST', '']]);
  sessionProgram = wine.start([NODE, `${FOLDER}\\agent\\agent\\telemetry\\session-program.main.js`]);
  await untilConnected(async () =>
    expect(await msiexec(`/i C:\\${path.basename(second)} TRANSFORMS=C:\\company.mst`)).toMatchObject({ code: 0 }),
  );
  expect
    .soft([`${copies}\\company.MST`, `${FOLDER}\\data`, `${FOLDER}\\settings`, NODE].map(isForAll))
    .toEqual([false, false, false, true]);
  expect(await sessionProgram.ended).toBe(0);
  expect(existsSync(wine.pathOf(`${FOLDER}\\agent\\old.txt`))).toBe(false);
  expect(await devices()).toMatchObject([{ id: device }]);
  expect(await status()).toMatchObject({ connected: true, disk: { limitBytes: 3 * 1024 ** 3 } });
  expect(filesWith(token)).toEqual(['./drive_c/company.mst']);
  expect((await msiexec(`/i C:\\${path.basename(first)}`)).code).not.toBe(0);
});

it('does not use the identity of another machine', SLOW, async () => {
  await must('reg', 'add', 'HKLM\\Software\\Microsoft\\Cryptography', '/v', 'MachineGuid', '/d', 'clone', '/f');
  await must('net', 'stop', 'corpgrid-agent');
  await must('net', 'start', 'corpgrid-agent');
  await waitUntil('the service reports the clone', () => log().includes('another machine (different: machine id)'), 60_000);
  expect(await corpgrid('agent status')).toMatchObject({ stderr: expect.stringContaining('service.log says why') });
});

it('prepares an empty agent.conf if there is none, for an installation without properties', SLOW, async () => {
  const file = wine.pathOf(`${FOLDER}\\settings\\agent.conf`);
  rmSync(file);
  expect(await corpgrid('msi prepare')).toMatchObject({ code: 0 });
  expect(readFileSync(file, 'utf8')).toBe('');
});

it('uninstalls, and leaves no service, task or file', SLOW, async () => {
  expect(await msiexec('/x C:\\corpgrid-agent_1.0.1_x64.msi')).toMatchObject({ code: 0 });
  expect((await wine.run(['sc', 'query', 'corpgrid-agent'])).code).not.toBe(0);
  expect.soft(tasks()).toEqual([]);
  expect(spawnSync('find', [wine.pathOf(FOLDER), '-type', 'f'], { encoding: 'utf8' }).stdout).toBe('');
});
