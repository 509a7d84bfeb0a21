import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, globSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import type { DeviceSummary } from '#contract/api/live.ts';
import { packPythonWheel } from '#gateway/join/python-wheel.ts';
import { pinnedFetch, pinOrigins } from '#runtime/net/pinned.ts';
import { ROOT, version } from '#runtime/programs/locations.js';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { ordinaryUser, type OrdinaryUser } from '#tests/support/ordinary-user.ts';
import { createMachine } from '#tests/support/test-machine.ts';
import { missingLines, stepsOf } from '#tests/support/transcript.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Installs the package as a new user would, outside the checkout and with the system's Node. It needs the package sources and the model hub. */

const MAX_INSTALLED_BYTES = 250e6;

const TYPED_PROGRAM = `
import { connect, GridError, type JobSummary } from 'corpgrid';
import { ask, createSystem, defineActor, type Entity, protocol, tell } from 'corpgrid/actors';

const grid = await connect({ url: 'http://127.0.0.1:7070', key: 'cg_x' });
export const jobs: JobSummary[] = await grid.jobs.list();
const job = await grid.run({ run: ['wc', '{file}'], shards: { each: '*.txt' }, limits: { memoryMiB: 64 } });
export const text: string | undefined = await (await job.results())[0]?.text();
export const code = (error: unknown) => error instanceof GridError && error.code === 'BAD_SPEC';
// @ts-expect-error
await grid.run({ run: ['true'], limits: { memoryMiB: '64' } });
// @ts-expect-error
export const wrong = (await job.wait()).state === 'finished';

const Counter = protocol('counter', { add: tell<number>(), total: ask<void, number>() });
const actor = defineActor({ protocol: Counter, start: (_, self: Entity<number>) => ({ add: (n) => self.save(n), total: () => self.state ?? 0 }) });
const counter = (await createSystem().entities({ actor })).get('one');
export const total: number = await counter.total(undefined, { timeoutMs: 1 });
// @ts-expect-error
counter.add('1');

const remote = grid.deployments.get('stats').get(Counter, 'one');
export const remoteTotal: number = await remote.total();
// @ts-expect-error
await remote.add('1');
`;

let user: OrdinaryUser;
const at = (...names: string[]): string => path.join(user.home, ...names);

beforeAll(async () => {
  user = ordinaryUser();
  // The working tree, so that the test covers changes that are not committed yet.
  const files = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], { cwd: ROOT, encoding: 'utf8' });
  for (const name of files.split('\0'))
    if (name !== '' && existsSync(path.join(ROOT, name))) cpSync(path.join(ROOT, name), at('source', name));
  writeTinyLlama(at('tiny.gguf'));
  user.adoptFiles();
  const commit = 'git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -qm source';
  await user.run(['sh', '-c', commit], { cwd: at('source') });
});
afterAll(() => user.remove());

const bytesIn = (folder: string): number => Number.parseInt(execFileSync('du', ['-sk', folder], { encoding: 'utf8' }), 10) * 1024;

async function installIntoProject(name: string, from: string): Promise<string> {
  mkdirSync(at(name));
  writeFileSync(at(name, 'package.json'), '{ "type": "module" }');
  writeFileSync(at(name, 'typed.ts'), TYPED_PROGRAM);
  for (const file of ['sdk/squares.js', 'actors/carts.js', 'tickets/tickets.js', 'tickets/tickets.test.js'])
    cpSync(path.join(ROOT, 'examples', file), at(name, path.basename(file)));
  user.adoptFiles();
  await user.run(['npm', 'install', from], { cwd: at(name) });
  expect(existsSync(at(name, 'node_modules', 'node-llama-cpp'))).toBe(false);
  return at(name, 'node_modules');
}

/** Makes an installation read-only, starts a grid from it, and runs a command job and a chat. Returns the environment of a client. */
async function useGrid(installation: string, corpgrid: string): Promise<Record<string, string>> {
  await user.run(['chmod', '-R', 'a-w', installation]);
  expect(await user.run([corpgrid, '--version'])).toBe(`${version()}\n`);
  await user.run(['rm', '-rf', at('.local/share/corpgrid')]);
  const up = user.start([corpgrid, 'up', '--with-agent', '--json', '--port', '0', '--tls', 'auto']);
  const exited = once(up, 'close');
  onTestFinished(async () => {
    up.kill('SIGTERM');
    expect((await exited)[0]).toBe(0);
  });
  const printed = { stdout: '', stderr: '' };
  for (const stream of ['stdout', 'stderr'] as const) up[stream]?.on('data', (chunk: Buffer) => (printed[stream] += chunk.toString()));
  await waitUntil('the grid runs', () => printed.stdout.endsWith('}\n') || up.exitCode !== null, 300_000);
  expect(up.exitCode, printed.stderr).toBeNull();
  const { url, adminKey, data, pin } = JSON.parse(printed.stdout) as Record<'url' | 'adminKey' | 'data' | 'pin', string>;
  pinOrigins([url], pin);
  expect(data).toBe(at('.local/share/corpgrid/data'));
  const env = { CORPGRID_URL: url, CORPGRID_KEY: adminKey, CORPGRID_PIN: pin };

  const wheel = await pinnedFetch(`${url}/python/${(await packPythonWheel()).name}`);
  expect(Buffer.from(await wheel.arrayBuffer()).equals((await packPythonWheel()).bytes), 'the wheel is that of the sources').toBe(true);

  const page = await (await pinnedFetch(url, { headers: { accept: 'text/html' } })).text();
  expect(
    (await pinnedFetch(new URL(/src="([^"]*assets[^"]+\.js)"/.exec(page)?.[1] ?? 'missing.js', url))).headers.get('content-type'),
  ).toContain('javascript');
  expect(await user.run([corpgrid, 'run', '--array', '1-2', '--no-workdir', '--', 'echo', 'shard {index}'], { env })).toBe(
    'shard 1\nshard 2\n',
  );
  await user.run([corpgrid, 'submit', at('source/examples/word-count/job.yaml'), '--root', at('source/docs'), '--quorum', '1'], { env });

  await user.run([corpgrid, 'models', 'pull', at('tiny.gguf')], { env });
  const chat = await pinnedFetch(`${url}/v1/chat/completions`, {
    method: 'POST',
    headers: { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json' },
    body: JSON.stringify({ model: 'tiny', messages: [{ role: 'user', content: 'Hello' }], max_tokens: 8 }),
  });
  expect(await chat.json(), printed.stderr).toMatchObject({ choices: [{ message: { content: expect.stringMatching(/./) } }] });

  const { findings } = JSON.parse(await user.run([corpgrid, 'doctor', '--json', '--port', new URL(url).port], { env })) as {
    findings: object[];
  };
  expect(findings).toContainEqual(expect.objectContaining({ check: 'model engine', detail: expect.stringContaining('the engine loads') }));
  expect(findings).toContainEqual(expect.objectContaining({ check: 'sandbox', detail: expect.not.stringContaining('weak') }));

  const engines = at('.cache/corpgrid/engines');
  expect(readdirSync(engines)).toEqual([expect.stringMatching(/^cpu-/)]);
  expect(globSync('**/*ggml-{cuda,vulkan}*', { cwd: engines }).concat(globSync('**/*llama*.node', { cwd: installation }))).toEqual([]);
  const size = bytesIn(installation) + bytesIn(engines);
  process.stdout.write(`installed: ${Math.round(bytesIn(installation) / 1e6)} MB, with the engine ${Math.round(size / 1e6)} MB\n`);
  expect(size).toBeLessThan(MAX_INSTALLED_BYTES);
  return env;
}

async function useSdk(cwd: string, env: Record<string, string>): Promise<void> {
  expect(await user.run(['node', 'squares.js'], { cwd, env })).toBe('1\n4\n9\n16\nthe receipts are valid\n');
  expect(await user.run(['node', 'carts.js'], { cwd })).toContain('cart 1 expired');
  expect(await user.run(['node', '--test-reporter=tap', 'tickets.test.js'], { cwd })).toContain('# pass 1');
  const corpgrid = (...args: string[]): Promise<string> => user.run(['node_modules/.bin/corpgrid', ...args], { cwd, env });
  await corpgrid('deploy', 'tickets.js', '--name', 'support', '--no-environment', '--memory', '256M');
  expect(await corpgrid('deployments', 'call', 'support', 'desk', 'main', 'overdue')).toBe('[]\n');
  // Modules that the SDK loads on demand must be in the package too.
  const modules = globSync('node_modules/corpgrid/dist/sdk/**/*.js', { cwd })
    .filter((file) => !file.endsWith('.main.js'))
    .map((file) => `import './${file}';`);
  await user.run(['node', '--input-type=module', '--eval', modules.join('')], { cwd });
  // Without skipLibCheck and without Node's types.
  const tsc = [
    path.join(ROOT, 'node_modules/typescript/bin/tsc'),
    '--strict',
    '--noEmit',
    '--module',
    'nodenext',
    '--target',
    'es2022',
    'typed.ts',
  ];
  expect(execFileSync(process.execPath, tsc, { cwd, encoding: 'utf8' })).toBe('');
}

/** Another user's machine joins the grid with the line, and then runs a command alone. */
async function joinMachine(corpgrid: string, env: Record<string, string>): Promise<void> {
  const json = async <T>(...args: string[]): Promise<T> => JSON.parse(await user.run([corpgrid, ...args, '--json'], { env })) as T;
  for (const { id } of await json<DeviceSummary[]>('devices')) await json('drain', id);
  const machine = createMachine();
  onTestFinished(() => machine.end());
  const agent = machine.start(`${(await json<{ join: string }>('tokens', 'create')).join} --no-service --name joined --while-in-use`);
  const failed = agent.ended.then(({ output }) => `the agent has ended:\n${output}`);
  expect(await Promise.race([user.run([corpgrid, 'run', '--no-workdir', '--', 'echo', 'hello'], { env }), failed])).toBe('hello\n');
}

/** Types the README on a new grid, with the two changes that the installation page names. Returns the commands that it has typed. */
async function typeReadme(prefix: string): Promise<string> {
  const folder = `${prefix}-readme`;
  const [server, terminal] = [user.login(), user.login()];
  onTestFinished(async () => void (await Promise.all([terminal.end(), server.end()])));
  for (const shell of [server, terminal]) await shell.run(`mkdir -p ${folder} && cd ${folder} && PATH=${prefix}/bin:$PATH`);
  const started = await server.serve(`corpgrid up --with-agent --port 0 --data ${prefix}-data`, 'Ctrl-C stops it.');
  const url = /runs at (\S+)/.exec(started)?.[1] ?? '';
  const readme = readFileSync(path.join(ROOT, 'README.md'), 'utf8')
    .replaceAll('./sdk/python', `${url}/python/${(await packPythonWheel()).name}`)
    .replaceAll('http://127.0.0.1:7070', url)
    .replaceAll('desk-1', hostname());
  const typed: string[] = [];
  for (const step of stepsOf(readme)) {
    if ('file' in step) {
      writeFileSync(path.join(folder, step.file), step.text);
      continue;
    }
    const { code, output } = step.command === 'npm start' ? { code: 0, output: started } : await terminal.run(step.command);
    expect({ code, missing: missingLines(step.shown, output) }, `$ ${step.command}\n${output}`).toEqual({ code: 0, missing: [] });
    typed.push(step.command);
  }
  return typed.join('\n');
}

const THREE_EXAMPLES = /^corpgrid run [^]*^python [^]*^corpgrid chat /m;

describe('the tarball', () => {
  const tarball = (): string => at(`corpgrid-${version()}.tgz`);
  let files: string[];

  beforeAll(async () => {
    const packed = await user.run(['npm', 'pack', '--json', '--pack-destination', user.home], { cwd: at('source') });
    files = (JSON.parse(packed) as [{ files: { path: string }[] }])[0].files.map((file) => file.path);
  });

  it('has JavaScript, declarations and the built UI, and no sources or tests', () => {
    expect(files).toEqual(expect.arrayContaining(['dist/bin/corpgrid.js', 'dist/sdk/index.d.ts', 'dist/ui/dist/index.html']));
    expect(files.filter((file) => !/^(dist|node_modules\/commander)\//.test(file)).sort()).toEqual([
      'README.md',
      'bin/corpgrid',
      'package.json',
    ]);
    expect(files.filter((file) => /(?<!\.d)\.ts$|\.test\.|^dist\/(tests|bench|scripts|sdk\/python\/tests)\//.test(file))).toEqual([]);
  });

  it('works in a project', async () => {
    const modules = await installIntoProject('from-tarball', tarball());
    await useSdk(path.dirname(modules), await useGrid(modules, path.join(modules, '.bin/corpgrid')));
  });

  it('works globally, and serves an agent to a machine that joins', async () => {
    await user.run(['npm', 'install', '--global', '--prefix', at('global'), tarball()]);
    await joinMachine(at('global/bin/corpgrid'), await useGrid(at('global'), at('global/bin/corpgrid')));
  });

  it("runs the README's examples from the global installation", async () => {
    expect(await typeReadme(at('global'))).toMatch(THREE_EXAMPLES);
  });
});

describe('the git URL', () => {
  const url = (): string => `git+file://${at('source')}`;

  it('works in a project', async () => {
    const modules = await installIntoProject('from-git', url());
    await useSdk(path.dirname(modules), await useGrid(modules, path.join(modules, '.bin/corpgrid')));
  });

  it('works globally', async () => {
    await user.run(['npm', 'install', '--global', '--allow-git=all', '--prefix', at('global-git'), url()]);
    await useGrid(at('global-git'), at('global-git/bin/corpgrid'));
  });

  it("runs the README's examples from the global installation", async () => {
    expect(await typeReadme(at('global-git'))).toMatch(THREE_EXAMPLES);
  });
});
