import { afterAll, beforeAll, expect, it } from 'vitest';

import { type BuildGrid, startBuildGrid } from '#tests/support/builds/build-grid.ts';

/** PyPI itself, from a builder that has no package settings and only the system's certificate authorities. */

const DOCOPT = '49b3a825280bd66b3aa83585ef59c4a8c82f2c8a522dbe754a8bc8d08c85c491';

/** In the form of `uv pip compile --universal --generate-hashes`. The hashes of markupsafe are those of its wheels for x64 and arm64. */
const REQUIREMENTS = `
colorama==0.4.6 ; sys_platform == 'win32' \\
    --hash=sha256:4f1d9991f5acc0ca119f9d443620b77f9d6b33703e51011c16baf57afb285fc6
    # via -r requirements.in
docopt==0.6.2 ; python_full_version >= '3.11' \\
    --hash=sha256:${DOCOPT}
markupsafe==3.0.2 \\
    --hash=sha256:1c99d261bd2d5f6b59325c92c73df481e05e57f19837bdca8413b9eac4bd8028 \\
    --hash=sha256:e17c96c14e19278594aa4841ec148115f9c7615a47382ecb6b82bd8fea3ab0c8
`;

/** This numpy has no wheels for Python 3.13 and later. */
const SCRIPT = `# /// script
# requires-python = ">=3.10"
# dependencies = ["numpy<2", "requests[socks]"]
# ///
import sys, numpy, requests, socks
print(sys.version[:4], numpy.__version__, numpy.arange(5) @ numpy.arange(5))
`;

let test: BuildGrid;
beforeAll(async () => void (test = await startBuildGrid({ tools: ['micromamba', 'uv'] })));
afterAll(() => test.end());

it('--pip installs a wheel with native code, and builds source distributions with and without C', async () => {
  const packages = 'orjson>=3.10,<4,docopt==0.6.2,crcmod==1.7,psycopg2';
  const code = `
import crcmod._crcfunext, crcmod.predefined, docopt, orjson, psycopg2.extensions
print(orjson.dumps(docopt.docopt("Usage: x NAME", ["a"])).decode(), psycopg2.extensions.adapt("it's"))
print(hex(crcmod.predefined.mkCrcFun("crc-32")(b"123456789")))`;
  const { stdout, stderr } = await test.corpgrid('run', '--name', 'sources', '--pip', packages, '--no-workdir', '--', 'python', '-c', code);
  expect(stdout, stderr).toBe(`{"NAME":"a"} 'it''s'\n0xcbf43926\n`);
  expect(stderr).toContain('Building crcmod==1.7');
  expect(stderr.match(/warning: .* was compiled on this builder.*/g)).toEqual([
    expect.stringMatching(/psycopg2 .* also have libpq\.so\.5/),
  ]);
  expect(JSON.parse(await test.output('environments', 'lock', 'sources'))).toMatchObject({
    pip: expect.arrayContaining([
      `docopt==0.6.2 --hash=sha256:${DOCOPT}`,
      expect.stringMatching(/^orjson==3\.\S+( --hash=sha256:\w{64})+$/),
    ]),
  });
});

it('a source distribution that is compiled with conda’s compiler and library needs nothing of the builder', async () => {
  const flags = ['--conda', 'c-compiler,libpq', '--pip', 'psycopg2', '--no-workdir'];
  const { stdout, stderr } = await test.corpgrid(
    'run',
    ...flags,
    '--',
    'python',
    '-c',
    'import psycopg2; print(open("/proc/self/maps").read())',
  );
  expect(stdout, stderr).toContain('/corpgrid/env/lib/libpq.so');
  expect(await test.lastBuildLog()).toContain('Built psycopg2');
  expect(stderr).not.toContain('was compiled on this builder');
});

it('a requirements.txt is installed by its hashes and markers', async () => {
  test.write({ 'requirements.txt': REQUIREMENTS });
  const code = 'import docopt, importlib.util, markupsafe._speedups; print(markupsafe.escape("<"), importlib.util.find_spec("colorama"))';
  expect(await test.output('run', '--pip', 'requirements.txt', '--', 'python', '-c', code)).toBe('&lt; None\n');
});

it('a script whose header allows any newer Python gets one for which its packages have wheels', async () => {
  test.write({ 'script.py': SCRIPT });
  expect(await test.output('run', '--', 'python', 'script.py')).toBe('3.12 1.26.4 30\n');
});

it.each([
  ['cuda-toolkit[cudart]', /nvidia_cuda_runtime_cu12-12\./, 'looking for releases for CUDA 12'],
  ['nvidia-cuda-runtime>=13', /nvidia_cuda_runtime-13\./, 'only on machines with a driver for CUDA 13'],
])('%s gets the packages for the drivers’ CUDA version if there are any', async (requirement, installed, note) => {
  const run = 'cd /corpgrid/env/lib/python3.12/site-packages && ls -d nvidia_cuda_runtime*';
  test.write({
    'cuda.yaml': JSON.stringify({ version: 1, name: 'cuda', workdir: false, run, environment: { pip: [requirement], cuda: 12 } }),
  });
  const { id } = JSON.parse(await test.output('submit', 'cuda.yaml', '--json'));
  expect(await test.output('logs', id, '--stdout')).toMatch(installed);
  const { environment } = JSON.parse(await test.output('jobs', id, '--json'));
  expect(Object.values(await test.corpgrid('logs', environment.build, '--stderr')).join()).toContain(note);
});

it('a wrong hash fails the build', async () => {
  test.write({ 'requirements.txt': REQUIREMENTS.replace(DOCOPT, '0'.repeat(64)) });
  expect(await test.failedBuild('--pip', 'requirements.txt')).toMatch(
    /Hash mismatch for `docopt==0\.6\.2`.*\. Fix: the source has another file/,
  );
});

it('a misspelt name fails the build', async () => {
  // With a version that does not exist, so that nothing is installed if somebody registers the name.
  expect(await test.failedBuild('--pip', 'reqeusts-nosuch==0.0.0.404')).toMatch(/reqeusts-nosuch was not found.*\. Fix: check the name/);
});
