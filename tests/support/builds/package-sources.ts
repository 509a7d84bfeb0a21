import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { existsSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { crc32, gzipSync, zstdCompressSync } from 'node:zlib';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';
import { installProgram } from '#runtime/programs/programs.js';
import { tarOf } from '#tests/support/environments.ts';
import { type Resource, serve } from '#tests/support/image-registry.ts';

/**
 * One server on loopback with a Python index, an npm registry and a mirror of conda-forge. Everything below `/private` needs credentials.
 *
 *   /{public,private}/simple   /{public,private}/npm   /private/conda-forge
 */

export const PASSWORD = 'the-sources-password';
const BASIC = `Basic ${Buffer.from(`builder:${PASSWORD}`).toString('base64')}`;
const MIRROR = path.join(CACHE_FOLDER, 'conda-forge-mirror');
const MIRRORED = ['python=3.12', 'nodejs=26'];

type Access = 'public' | 'private';
type Files = Readonly<Record<string, string>>;

/** A ZIP archive without compression. */
function zipOf(files: Readonly<Record<string, string | Buffer>>): Buffer {
  const numbers = (...values: number[]): Buffer => Buffer.from(Uint16Array.from(values).buffer);
  const long = (value: number): number[] => [value & 0xffff, value >>> 16];
  let [body, directory] = [Buffer.alloc(0), Buffer.alloc(0)];
  for (const [file, text] of Object.entries(files)) {
    const [name, bytes] = [Buffer.from(file), Buffer.from(text)];
    const common = [20, 0, 0, 0, 0x21, ...long(crc32(bytes)), ...long(bytes.length), ...long(bytes.length), name.length, 0];
    directory = Buffer.concat([directory, numbers(0x4b50, 0x0201, 20, ...common, 0, 0, 0, 0, 0, ...long(body.length)), name]);
    body = Buffer.concat([body, numbers(0x4b50, 0x0403, ...common), name, bytes]);
  }
  const count = Object.keys(files).length;
  return Buffer.concat([body, directory, numbers(0x4b50, 0x0605, 0, 0, count, count, ...long(directory.length), ...long(body.length), 0)]);
}

/** The module has `VERSION`, and the command of the same name prints it. */
function wheelOf(name: string, version: string, requires: readonly string[], platform = 'any'): Buffer {
  const info = `${name}-${version}.dist-info`;
  const files = {
    [`${name}.py`]: `VERSION = "${version}"\ndef main(): print("${name}", VERSION)\n`,
    [`${info}/METADATA`]: `Metadata-Version: 2.1\nName: ${name}\nVersion: ${version}\n${requires.map((each) => `Requires-Dist: ${each}\n`).join('')}`,
    [`${info}/WHEEL`]: `Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-${platform}\n`,
    [`${info}/entry_points.txt`]: `[console_scripts]\n${name} = ${name}:main\n`,
  };
  const record = [...Object.keys(files), `${info}/RECORD`].map((file) => `${file},,\n`).join('');
  return zipOf({ ...files, [`${info}/RECORD`]: record });
}

export const SMALL_PYTHON_BYTES = 1024 ** 2;

/**
 * Sources for a build of a second or two. `/channel` has a `python` that is a virtual environment of the system's Python, with
 * `SMALL_PYTHON_BYTES` that do not compress. `/simple` has `base`, and `first` and `second`, which depend on it.
 */
export function smallSources(): Map<string, Resource> {
  const resources = new Map<string, Resource>();
  const add = (location: string, type: string, bytes: Buffer | string) => resources.set(location, { type, bytes: Buffer.from(bytes) });
  const packed = (files: Files): Buffer =>
    zstdCompressSync(tarOf(Object.entries(files).map(([file, text]) => ({ path: file, text, mode: 0o755 }))));
  const python = {
    'bin/python': '#!/bin/bash\nexec -a "$0" /usr/bin/python3 "$@"\n',
    'pyvenv.cfg': 'home = /usr/bin\ninclude-system-site-packages = false\n',
    filler: randomBytes(SMALL_PYTHON_BYTES).toString('base64'),
  };
  const subdir = process.arch === 'arm64' ? 'linux-aarch64' : 'linux-64';
  const packages: Record<string, object> = {};
  for (const [name, files] of Object.entries<Files>({ python, pip: { 'pip.txt': 'micromamba adds pip to Python' } })) {
    const record = { name, version: '3.12.0', build: '0', build_number: 0, depends: [], subdir };
    const paths = Object.entries(files).map(([_path, text]) => ({ _path, path_type: 'hardlink', size_in_bytes: text.length }));
    const bytes = zipOf({
      'metadata.json': '{"conda_pkg_format_version":2}',
      [`info-${name}-3.12.0-0.tar.zst`]: packed({
        'info/index.json': JSON.stringify(record),
        'info/paths.json': JSON.stringify({ paths, paths_version: 1 }),
      }),
      [`pkg-${name}-3.12.0-0.tar.zst`]: packed(files),
    });
    packages[`${name}-3.12.0-0.conda`] = { ...record, sha256: sha256Hex(bytes), size: bytes.length };
    add(`/channel/${subdir}/${name}-3.12.0-0.conda`, 'application/zip', bytes);
  }
  add(`/channel/${subdir}/repodata.json`, 'application/json', JSON.stringify({ info: { subdir }, packages }));
  add('/channel/noarch/repodata.json', 'application/json', '{"info":{"subdir":"noarch"},"packages":{}}');
  for (const name of ['base', 'first', 'second']) {
    const [file, bytes] = [`${name}-1.0-py3-none-any.whl`, wheelOf(name, '1.0', name === 'base' ? [] : ['base'])];
    add(`/files/${file}`, 'application/zip', bytes);
    add(`/simple/${name}/`, 'text/html', `<a href="/files/${file}#sha256=${sha256Hex(bytes)}">${file}</a>`);
  }
  return resources;
}

interface CondaRecord {
  readonly fn: string;
  readonly subdir: string;
}

/** Downloads Python and Node from conda-forge, once for this checkout. */
function mirroredPackages(): CondaRecord[] {
  const list = path.join(MIRROR, `${MIRRORED.join()}.json`);
  if (!existsSync(list)) {
    const root = path.join(MIRROR, 'root');
    const options = ['--yes', '--json', '--download-only', '--override-channels', '--channel', 'conda-forge', '--prefix', `${root}/env`];
    const env = { ...process.env, MAMBA_ROOT_PREFIX: root, CONDA_PKGS_DIRS: `${root}/pkgs`, CONDA_OVERRIDE_GLIBC: '2.28' };
    mkdirSync(root, { recursive: true });
    const report = execFileSync(`${installProgram('micromamba')}/bin/micromamba`, ['create', ...options, ...MIRRORED], {
      env,
      encoding: 'utf8',
    });
    for (const file of globSync(`${root}/pkgs/**/*.{conda,tar.bz2}`))
      writeFileSync(path.join(MIRROR, path.basename(file)), readFileSync(file));
    rmSync(root, { recursive: true });
    writeFileSync(list, JSON.stringify((JSON.parse(report) as { actions: { LINK: object[] } }).actions.LINK));
  }
  return JSON.parse(readFileSync(list, 'utf8')) as CondaRecord[];
}

export type PackageSources = Awaited<ReturnType<typeof servePackages>>;

export async function servePackages() {
  const resources = new Map<string, Resource>();
  const add = (location: string, type: string, contents: Buffer | string): void => {
    const secret = location.startsWith('/private/npm/') ? `Bearer ${PASSWORD}` : BASIC;
    resources.set(location, { type, bytes: Buffer.from(contents), authorization: location.startsWith('/private/') ? secret : undefined });
  };
  const textAt = (location: string): string | undefined => resources.get(location)?.bytes.toString();

  const records = mirroredPackages();
  for (const [subdir, all = []] of Object.entries(Object.groupBy(records, (record) => record.subdir))) {
    const base = `/private/conda-forge/${subdir}`;
    const packages = Object.fromEntries(all.map((record) => [record.fn, { ...record, url: undefined, channel: undefined }]));
    add(`${base}/repodata.json`, 'application/json', JSON.stringify({ info: { subdir }, packages }));
    for (const { fn } of all) add(`${base}/${fn}`, 'application/octet-stream', readFileSync(path.join(MIRROR, fn)));
  }
  const server = await serve(resources);
  const { origin, host } = server.url;

  return {
    close: () => server[Symbol.asyncDispose](),
    npmRegistry: `${origin}/public/npm/`,
    /** The configuration files of a user who has these sources and no others. */
    settings(password = PASSWORD): Files {
      const withLogin = `http://builder:${password}@${host}/private`;
      return {
        '.condarc': `channels: ["${withLogin}/conda-forge"]\n`,
        '.config/uv/uv.toml': `[[index]]\nurl = "${withLogin}/simple"\n[[index]]\nurl = "${origin}/public/simple"\ndefault = true\n`,
        '.npmrc': `registry=${origin}/public/npm/\n@company:registry=${origin}/private/npm/\n//${host}/private/npm/:_authToken=${password}\n`,
      };
    },
    /** Returns the wheel's SHA-256. */
    publishWheel(access: Access, name: string, version: string, requires: readonly string[] = [], platform = 'any'): string {
      const [file, page] = [`${name}-${version}-py3-none-${platform}.whl`, `/${access}/simple/${name}/`];
      const bytes = wheelOf(name, version, requires, platform);
      add(`/${access}/files/${file}`, 'application/zip', bytes);
      add(page, 'text/html', `${textAt(page) ?? ''}<a href="${origin}/${access}/files/${file}#sha256=${sha256Hex(bytes)}">${file}</a>\n`);
      return sha256Hex(bytes);
    },
    /** The package exports its version. Returns its entry for a lockfile. */
    publishNpm(access: Access, name: string, version: string, fields: object = {}, files: Files = {}) {
      const manifest = { name, version, ...fields };
      const contents = { 'package.json': JSON.stringify(manifest), 'index.js': `module.exports = '${version}';`, ...files };
      const bytes = gzipSync(tarOf(Object.entries(contents).map(([file, text]) => ({ path: `package/${file}`, text }))));
      const [file, page] = [`/${access}/npm/${name}/-/${path.basename(name)}-${version}.tgz`, `/${access}/npm/${name.replace('/', '%2f')}`];
      const dist = { tarball: origin + file, integrity: `sha512-${createHash('sha512').update(bytes).digest('base64')}` };
      const { versions } = JSON.parse(textAt(page) ?? '{}') as { versions?: object };
      add(file, 'application/octet-stream', bytes);
      add(
        page,
        'application/json',
        JSON.stringify({ name, 'dist-tags': { latest: version }, versions: { ...versions, [version]: { ...manifest, dist } } }),
      );
      return { version, resolved: dist.tarball, integrity: dist.integrity };
    },
  };
}
