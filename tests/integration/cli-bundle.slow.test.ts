import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readdirSync, readFileSync, statSync, truncateSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { BUNDLED_COMMANDS, findBundle, SERVER_COMMANDS } from '#bin/launcher/run-bundle.js';
import { createProgram } from '#bin/program.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { newInstallation } from '#tests/support/new-installation.ts';
import { type OrdinaryUser, ordinaryUser } from '#tests/support/ordinary-user.ts';
import { LAUNCHER, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { START_PROBE, startOf } from '#tests/support/start-probe.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { bundleCli } from '../../scripts/package/bundle-cli.ts';

let user: OrdinaryUser;
const at = (name: string): string => path.join(user.home, 'clone', name);
const BUNDLE = '.programs/cli/bundle.js';

beforeAll(async () => {
  user = ordinaryUser();
  await newInstallation(at(''), [
    'actors',
    'agent',
    'bin',
    'contract',
    'coordinator',
    'gateway',
    'runtime',
    'scripts',
    'sdk',
    'store',
    'tsconfig.json',
  ]);
  cpSync(path.join(ROOT, 'package-lock.json'), at('package-lock.json'));
  // The real launcher could reinstall the packages, which this clone shares.
  writeFileSync(at('bin/launcher/with-node.js'), "console.log('launcher'); process.argv.splice(2, 1); await import('../corpgrid.ts');");
});
afterAll(() => user.remove());

/** Changes what `--version` prints. The file keeps its size, inode and modification time. */
function edit(letter: string): void {
  const file = at('bin/program.ts');
  writeFileSync(file, readFileSync(file, 'utf8').replace(/\.version\(.*\)/, `.version('${letter}')`));
  utimesSync(file, 1, 1);
}

async function start() {
  const ended = await runCorpgrid(['--version'], { ...START_PROBE, npm_lifecycle_script: '' }, undefined, at('bin/corpgrid'));
  return { printed: ended.stdout.trim().replace('\n', ' '), ...startOf(ended) };
}

it('follows every edit, also with two starts at once and with the compile cache of an earlier bundle', async () => {
  edit('a');
  expect(await start()).toMatchObject({ printed: 'launcher a', processes: 1 });
  expect(await start()).toMatchObject({ printed: 'a', processes: 0, usedCache: true });
  cpSync(at('.programs/cli'), at('caches'), { recursive: true, filter: (file) => file !== at(BUNDLE) });
  edit('b');
  expect((await Promise.all([start(), start()])).map(({ printed }) => printed.at(-1))).toEqual(['b', 'b']);
  cpSync(at('caches'), at('.programs/cli'), { recursive: true });
  expect(await start()).toMatchObject({ printed: 'b', processes: 0, usedCache: false });
});

it.each(SERVER_COMMANDS)(
  'starts `%s` from a bundle that follows every edit, and from the sources with a preloaded module',
  async (server) => {
    const file = at(server === 'up' ? 'bin/commands/coordinator/run-up.ts' : 'bin/commands/agent/run-agent.ts');
    const source = readFileSync(file, 'utf8');
    /** Returns the edit's mark, and the file that it ran from. */
    async function run(mark: string | undefined, env = {}): Promise<string[] | undefined> {
      if (mark !== undefined) {
        writeFileSync(file, `${source}console.log(new Error('${mark}').stack); process.exit();`);
        utimesSync(file, 1, 1);
      }
      const { stdout } = await runCorpgrid([server], env, undefined, at('bin/corpgrid.ts'));
      return /^Error: (\w)\n.*\/([\w.-]+):\d+:\d+/.exec(stdout)?.slice(1);
    }
    expect([await run('a'), await run(undefined), await run('b')]).toEqual(['a', 'a', 'b'].map((mark) => [mark, 'bundle.js']));
    expect(await run(undefined, START_PROBE)).toEqual(['b', path.basename(file)]);
  },
);

it.each(SERVER_COMMANDS)('can evaluate each chunk of the bundle of `%s` on its own, as a lazy import does', (server) => {
  const code = findBundle(server, true)?.code ?? expect.unreachable('the bundle could not be built');
  const script = `const [chunks, { pathToFileURL }] = [eval(fs.readFileSync(0, 'latin1')), require('node:url')];
    const metaOf = (name) => ({ url: pathToFileURL(name).href, filename: path.resolve(name), dirname: path.resolve(name, '..') });
    // The stub of an optional package that is not installed only throws, as its import would.
    const isStub = (text) => text.length < 1000 && text.includes('Could not resolve');
    for (const first of Object.keys(chunks).filter((name) => !isStub(String(chunks[name])))) {
      const loaded = new Map();
      const load = (name) => (!loaded.has(name) && chunks[name]?.(loaded.set(name, {}).get(name), load, metaOf), loaded.get(name) ?? require(name));
      load(first);
    }
    console.log(Object.keys(chunks).length);`;
  expect(Number(execFileSync(process.execPath, ['-e', script], { cwd: ROOT, input: code, encoding: 'utf8' }))).toBeGreaterThan(5);
});

it('builds again after a killed build, and after the bundle was cut off', async () => {
  const leftovers = (): string[] => readdirSync(at('.programs/cli')).filter((name) => name.startsWith('bundle.js.'));
  await start();
  edit('c');
  const build = spawn(process.execPath, [at('scripts/build-cli.ts')]);
  await waitUntil('the build has begun', () => leftovers().length > 0);
  build.kill('SIGKILL');
  await once(build, 'close');
  expect([(await start()).printed, leftovers()]).toEqual(['launcher c', []]);
  truncateSync(at(BUNDLE), statSync(at(BUNDLE)).size - 100);
  expect([(await start()).printed, (await start()).printed]).toEqual(['launcher c', 'c']);
});

it('runs the edited sources of a read-only clone, and caches in the user’s own folder', async () => {
  await start();
  edit('d');
  const before = readFileSync(at(BUNDLE));
  execFileSync('chmod', ['-R', 'a+rX,a-w', at('')]);
  onTestFinished(() => void execFileSync('chmod', ['-R', 'u+w', at('')]));
  expect(await user.run([process.execPath, at('bin/corpgrid'), '--version'])).toBe('launcher\nd\n');
  expect(await user.run([process.execPath, at('bin/corpgrid'), '--version'])).toBe('d\n');
  expect(readFileSync(at(BUNDLE)).equals(before)).toBe(true);

  const script = `const cache = await import('${at('runtime/files/scan-cache.ts')}');
    cache.writeScan('name', 'text');
    console.log(cache.takeScanCacheMessages()[0] ?? cache.readScan('name'));`;
  const scan = [process.execPath, '--input-type=module', '-e', script];
  expect(await user.run(scan)).toBe('text\n');
  expect(readdirSync(path.join(user.home, '.cache/corpgrid/scans'))).toEqual(['name']);
  expect(await user.run(['env', `CORPGRID_CACHE_DIR=${at('cache')}`, ...scan])).toMatch(/cannot be cached: EACCES.*set CORPGRID_CACHE_DIR/);
});

it('keeps asking the launcher while a bundled package differs from the lockfile', async () => {
  edit('e');
  const lockfile = readFileSync(at('package-lock.json'), 'utf8');
  onTestFinished(() => writeFileSync(at('package-lock.json'), lockfile));
  writeFileSync(at('package-lock.json'), lockfile.replace(/("node_modules\/zod": \{\s*"version": ")/, '$&9'));
  await start();
  expect(await start()).toMatchObject({ printed: 'launcher e', processes: 0 });
});

it('has every command that it lists', async () => {
  await runCorpgrid(['--version']);
  const names = (await createProgram()).commands.map((command) => command.name());
  for (const name of BUNDLED_COMMANDS.filter((word) => word !== '--version')) {
    expect(names).toContain(name);
    const ended = await runCorpgrid([name, '--help'], {}, undefined, LAUNCHER);
    expect(ended).toMatchObject({ code: 0, stderr: '', stdout: expect.stringContaining(`Usage: corpgrid ${name}`) });
  }
});

it('uses the HTTP proxy from the bundle', async () => {
  // The grid's address is another spelling of the proxy's, which tells a proxied request by its whole URL.
  const replies: Record<string, Reply> = {};
  const proxy = await scriptedHttp(replies);
  const url = proxy.url.replace('127.0.0.1', '[::ffff:7f00:1]');
  replies[`${url}/api/jobs?limit=50`] = json([]);
  const env = { http_proxy: proxy.url, no_proxy: '', NO_PROXY: '', CORPGRID_URL: url, CORPGRID_KEY: 'cg_x' };
  expect(await runCorpgrid(['jobs', '--json'], env, undefined, LAUNCHER)).toEqual({ code: 0, stdout: '[]\n', stderr: '' });
});

it('starts no TypeScript file from the package, which has only compiled ones', async () => {
  const { text } = await bundleCli('package');
  expect(new Set(text.match(/\.main\.[jt]s\b/g))).toEqual(new Set(['.main.js']));
});
