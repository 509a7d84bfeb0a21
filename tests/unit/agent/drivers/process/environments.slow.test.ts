import { execFileSync } from 'node:child_process';
import { chmodSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { Environment } from '#agent/drivers/driver.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { hostPerlOf } from '#agent/sandbox/bubblewrap/host-perl.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { IMAGE_ENTRYPOINT } from '#contract/environments/built-environment.ts';
import type { Description } from '#runtime/environments/manifest.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { packFiles, type TreeFiles } from '#tests/support/environments.ts';
import { runCommand } from '#tests/support/run-command.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const driverLibrary = '/usr/share/common-licenses/GPL-3';
const driverFiles = { libraries: [driverLibrary], programs: ['/bin/busybox'], driverStore: '/usr/lib/apt/methods' };
const gpus = { devices: [], ...driverFiles, environment: { LD_LIBRARY_PATH: '/run/gpu/lib' } };
const { folder, sandboxes, ...installedDriver } = commandDriver({ gpus });
const old = await findSandbox({ path: path.dirname(process.env['CORPGRID_OLD_BUBBLEWRAP'] ?? '') });
const cache = new EnvironmentCache({ folder: path.join(folder, 'cache'), maxBytes: 2 ** 30, now: () => 0 });

async function installed(files: TreeFiles, description: Partial<Description> = {}): Promise<Environment> {
  const archive = await packFiles(folder, files, description);
  return cache.with({ tenant: 'a', id: archive.id, archive }, (environment) => Promise.resolve(environment));
}

/** It has no Perl, and none of its libraries can be loaded. */
function image(files: TreeFiles = {}, description: Partial<Description> = {}): Promise<Environment> {
  const tools = Object.fromEntries(['sh', 'cat', 'ls', 'touch', 'id', 'echo', 'nc'].map((name) => [`usr/bin/${name}`, '-> busybox']));
  const libraries = Object.fromEntries(['x86_64', 'aarch64'].map((arch) => [`usr/lib/${arch}-linux-gnu/libc.so.6`, 'another libc']));
  const base = { ...tools, ...libraries, 'usr/bin/busybox': readFileSync('/bin/busybox'), bin: '-> usr/bin', lib: '-> usr/lib' };
  return installed({ ...base, ...files }, { layout: 'root', ...description });
}

describe('a prefix', { timeout: 60_000 }, () => {
  const { outputOf, reasonOf } = installedDriver;

  it('is read-only, comes first on the PATH, and sets variables that the job may override', async () => {
    const files = { 'bin/sort': '#!/bin/sh\necho "own sort $A $B"', 'node_modules/p/index.js': 'module' };
    const environment = await installed(files, { variables: { A: 'a', B: 'b' } });
    const run = 'sort; echo $PATH; cat /node_modules/p/index.js; echo; touch /corpgrid/env/x /corpgrid/env/bin/x 2>&1 | grep -c Read-only';
    expect(await outputOf({ run, process: { environment, env: { B: 'job' } } })).toBe(
      'own sort a job\n/corpgrid/env/bin:/usr/bin:/bin:/usr/local/bin\nmodule\n2\n',
    );
    expect(await reasonOf({ run: ['missing'], process: { environment } })).toBe(
      'the command "missing" was not found: add its package to the job’s environment',
    );
  });

  it('shares a sandbox only with attempts of the same environment', async () => {
    const [one, two] = await Promise.all([installed({ name: 'one' }), installed({ name: 'two' })]);
    const seen: string[] = [];
    for (const environment of [one, one, two]) {
      seen.push(
        (await outputOf({ job: 'reuse', run: 'cat /corpgrid/env/name; readlink /proc/self/ns/mnt', process: { environment } })) ?? '',
      );
    }
    expect(seen).toEqual([expect.stringMatching(/^onemnt/), seen[0], expect.stringMatching(/^twomnt/)]);
    expect(sandboxes().length).toBeGreaterThan(1);
  });
});

describe.each([
  ['an image', installedDriver],
  ['an image under bubblewrap 0.8', commandDriver({ gpus, sandbox: old.sandbox })],
])('%s', { timeout: 60_000 }, (name, { driver, outputOf, reasonOf }) => {
  it('is advertised', async () => {
    expect(await driver.fingerprint()).toEqual({ state: 'healthy', features: ['environments', 'environment-images'] });
  });

  it('replaces the programs of the machine, read-only, and has the sandbox’s own folders and users', async () => {
    const environment = await image({
      'tmp/hidden': '',
      'work/hidden': '',
      'data/shown': '',
      proc: '-> /usr',
      'etc/passwd': '-> /nowhere',
    });
    const run =
      'id -un; echo $PATH; ls /tmp /work /data; ls /usr/bin/perl 2>&1; touch /x /usr/x /etc/x 2>&1 | busybox grep -c Read-only; touch x /tmp/x';
    expect((await outputOf({ run, process: { environment } }))?.split(/\n+/)).toEqual([
      'job',
      '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
      '/data:',
      'shown',
      '/tmp:',
      '/work:',
      'ls: /usr/bin/perl: No such file or directory',
      '3',
      '',
    ]);
    expect(await reasonOf({ run: ['perl'], process: { environment } })).toMatch(/"perl" was not found: it must be in the job’s image/);
  });

  it('does not keep its own name server if the job’s hosts have a wildcard', async () => {
    const environment = await image({ 'etc/resolv.conf': 'nameserver 192.0.2.1\n' });
    const network = { hosts: ['*.cloud.test:1'], scopeFor: () => null, explain: () => 'refused' };
    expect(await outputOf({ run: 'busybox nslookup -type=a a.cloud.test', process: { environment, network } })).toContain('198.18.0.1');
  });

  it('has no code of its own loaded into the supervisor', async () => {
    const source = path.join(await temporaryFolder('preload'), 'exit.c');
    writeFileSync(source, 'void _exit(int); __attribute__((constructor)) static void run(void) { _exit(42); }');
    execFileSync('gcc', ['-shared', '-fPIC', '-o', `${source}.so`, source]);
    const files = { 'exit.so': readFileSync(`${source}.so`), 'etc/ld.so.preload': '/exit.so\n', 'etc/perl/sitecustomize.pl': 'exit 43;' };
    const environment = await image(files, { variables: { LD_PRELOAD: '/exit.so', PERL5OPT: '-Mmissing' } });
    expect(await outputOf({ run: 'ls /etc; echo $LD_PRELOAD', process: { environment } })).toBe(
      'group\nhosts\nnsswitch.conf\npasswd\nperl\n/exit.so\n',
    );
  });

  it('runs its entrypoint in its folder, with its command or with the given arguments', async () => {
    const settings = { entrypoint: ['./start', 'first'], command: ['default'], workdir: '/app', variables: { PATH: '/bin', A: 'a' } };
    const environment = await image({ 'app/start': '#!/bin/sh\necho $PWD $PATH $A "$@"' }, settings);
    expect(await outputOf({ run: [IMAGE_ENTRYPOINT], process: { environment } })).toBe('/app /bin a first default\n');
    expect(await outputOf({ run: [IMAGE_ENTRYPOINT, 'given'], process: { environment } })).toBe('/app /bin a first given\n');
    expect(await outputOf({ run: ['/app/start'], process: { environment } })).toBe('/work /bin a\n');
    expect(await reasonOf({ run: [IMAGE_ENTRYPOINT], process: { environment: await image() } })).toMatch(/no entrypoint and no command/);
  });

  it('gets the GPU driver’s libraries before its own', async () => {
    const environment = await image({ run: '-> /usr' }, { variables: { LD_LIBRARY_PATH: '/opt/lib' } });
    const run = 'echo $LD_LIBRARY_PATH; cat /run/gpu/lib/GPL-3';
    expect(await outputOf({ run, process: { environment, gpus: 1 } })).toBe(
      `/run/gpu/lib:/opt/lib\n${readFileSync(driverLibrary, 'utf8')}`,
    );
  });

  it('gets the GPU driver’s programs, and its store at the machine’s path beside the files of the image', async () => {
    const environment = await image({ 'usr/lib/own': 'own\n', 'usr/lib/apt': '-> /etc' });
    const run = 'ls /usr/lib/apt /usr/lib/apt/methods/file /run/gpu/bin; cat /lib/own; echo ${PATH##*:}; touch /usr/lib/x 2>&1';
    expect((await outputOf({ run: `${run}; true`, process: { environment, gpus: 1 } }))?.split(/\n+/)).toEqual([
      '/usr/lib/apt/methods/file',
      '/run/gpu/bin:',
      'busybox',
      '/usr/lib/apt:',
      'methods',
      'own',
      '/run/gpu/bin',
      expect.stringContaining('Read-only'),
      '',
    ]);
  });

  it('gets shared folders in the place of its own /data, and the proxy', async () => {
    const shared = await temporaryFolder('shared');
    chmodSync(shared, 0o755);
    writeFileSync(path.join(shared, 'file'), 'shared\n');
    const process = {
      environment: await image({ data: '-> /usr' }),
      sharedFolders: [{ name: 'set', path: shared }],
      network: { scopeFor: () => null, explain: () => 'not allowed' },
    };
    const run = String.raw`cat /data/set/file; printf 'CONNECT refused.invalid:443 HTTP/1.1\r\nHost: x\r\n\r\n' | nc 127.0.0.1 3128`;
    expect(await outputOf({ run, process })).toMatch(/^shared\nHTTP\/1\.1 403/);
  });

  it('is refused before bubblewrap starts if a mount point has become a link', async () => {
    const environment = await image({ damaged: name });
    rmSync(path.join(environment.folder, 'etc/hosts'));
    symlinkSync('group', path.join(environment.folder, 'etc/hosts'));
    const { result } = await runCommand(driver, folder, { run: 'true', process: { environment } });
    expect(result).toMatchObject({ ok: false, reason: expect.stringContaining('/etc/hosts is a link in the job’s image') });
  });

  it('creates nothing through links at the sandbox’s mount points', async () => {
    const outside = await temporaryFolder('outside');
    const names = ['proc', 'dev', 'sys', 'tmp', 'run', 'work', 'corpgrid', 'etc/hosts', 'usr/lib/apt'];
    const environment = await image(Object.fromEntries(names.map((link) => [link, `-> /oldroot${outside}`])));
    expect(await outputOf({ run: 'id -un', process: { environment, gpus: 1 } })).toBe('job\n');
    expect(readdirSync(outside)).toEqual([]);
  });
});

it('the machine’s Perl starts through the loader of musl too', () => {
  const listing = `\t/lib/ld-musl-x86_64.so.1 (0x7f00)\n\tlibperl.so => /usr/lib/perl5/CORE/libperl.so (0x7f01)\n\tlibc.musl-x86_64.so.1 => /lib/ld-musl-x86_64.so.1 (0x7f00)\n`;
  const { argv, options } = hostPerlOf('/usr/bin/perl', listing);
  expect(argv).toEqual(['/corpgrid/host/ld-musl-x86_64.so.1', '/corpgrid/host/perl', '-f']);
  expect(options.slice(-3)).toEqual(['--setenv', 'LD_PRELOAD', '/corpgrid/host/libperl.so']);
});
