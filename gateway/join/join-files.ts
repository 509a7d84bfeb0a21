import { readFile, realpath } from 'node:fs/promises';
import path from 'node:path';

import { describeFile } from '#runtime/files/file-set-disk.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { NODE_MAJOR, ROOT } from '#runtime/programs/locations.js';
import { type LockedPackage, lockedPackages, NODE_LOCKFILE } from '#runtime/release/locked-packages.ts';
import { readCompiled } from '#runtime/release/package-files.ts';

import { ownNodeFiles, withoutOpenSslFolder } from './own-node.ts';

/** The join scripts, and the files whose hashes they contain. They depend on the coordinator's Node, but not on the agent's code. */
export interface JoinFiles {
  readonly sh: string;
  readonly powershell: string;
  /** By SHA-256: the path of a file, or its content. */
  readonly local: ReadonlyMap<string, string | Buffer>;
  /** Node for other platforms. */
  readonly nodePackages: readonly LockedPackage[];
}

/** A script that fails if Node is too old. It has no quotes, because Windows PowerShell would not pass them on. */
const NODE_TEST = `process.exit(parseInt(process.versions.node) < ${NODE_MAJOR} ? 1 : 0)`;

/** What `uname -sm` prints. */
const UNAME: Readonly<Record<string, string>> = {
  'linux-x64': 'Linux x86_64',
  'linux-arm64': 'Linux aarch64',
  'darwin-x64': 'Darwin x86_64',
  'darwin-arm64': 'Darwin arm64',
};

/** Hashes the coordinator's Node, which takes a moment; call it once. */
export async function describeJoinFiles(): Promise<JoinFiles> {
  const local = new Map<string, string | Buffer>();
  async function offer(source: string | Buffer): Promise<string> {
    const hash = typeof source === 'string' ? (await describeFile(await realpath(source), source)).sha256 : sha256Hex(source);
    local.set(hash, source);
    return hash;
  }
  const nodePackages = lockedPackages(NODE_LOCKFILE);
  const nodeFor = (name: string): string | undefined => nodePackages.find((each) => each.name.endsWith(`-${name}`))?.sha512;

  const steps = new Map<string, string[]>();
  for (const platform of Object.keys(UNAME)) {
    const sha512 = nodeFor(platform);
    if (sha512 !== undefined) steps.set(platform, [`npm_node ${sha512}`]);
  }
  const own: string[] = [];
  for (const [name, file] of ownNodeFiles() ?? []) {
    const source = name.startsWith('lib/libcrypto.so') ? withoutOpenSslFolder(await readFile(file)) : file;
    own.push(`verified ${await offer(source)} 'node/${name}'`);
  }
  if (own.length > 0) steps.set(`${process.platform}-${process.arch}`, own);

  const values: Record<string, string> = {
    openerHash: await offer(await readCompiled(path.join(ROOT, 'runtime/release/open-package.ts'))),
    nodeTest: NODE_TEST,
    nodeVersion: String(NODE_MAJOR),
    nodeCases: [...steps].map(([platform, lines]) => [`'${UNAME[platform]}')`, ...lines, ';;'].join('\n      ')).join('\n    '),
    windowsNodeHash: nodeFor('win-x64') ?? '',
  };
  async function render(name: string): Promise<string> {
    // A clone on Windows may have converted the line ends.
    const template = (await readFile(path.join(import.meta.dirname, name), 'utf8')).replaceAll('\r\n', '\n');
    return template.replaceAll(/(?:# )?\{\{(\w+)\}\}/g, (_, key: string) => values[key] ?? '');
  }
  return { sh: await render('join.sh'), powershell: await render('join.ps1'), local, nodePackages };
}
