import { spawnSync } from 'node:child_process';
import { globSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import path from 'node:path';

import { messageOf } from '#runtime/errors.ts';
import { findPackageClient, unpackPackages } from '#runtime/programs/distribution.js';
import { findConda, installProgram, type ProgramName } from '#runtime/programs/programs.js';
import { run } from '#runtime/programs/run-installer.js';

import { type CondaSources, mirrorOfCondaForge, readCondaSources } from './sources/conda-sources.ts';
import { builderMachine, type BuilderMachine } from './sources/settings.ts';

/**
 * Installs programs from conda-forge, also on a machine without any conda client (decision 0036). There pip installs py-rattler, the conda
 * project's library, into a temporary folder, and that installs micromamba. pip checks the pinned hashes, and py-rattler those of the channel.
 */

const RATTLER = path.join(import.meta.dirname, 'py-rattler.txt');
const PIP_INSTALL = ['install', '--quiet', '--disable-pip-version-check', '--no-cache-dir', '--no-compile', '--no-deps', '--no-user'];

/** The address is in a variable, because it may have a token. The library's threads can crash Python's normal exit. */
const INSTALL_MICROMAMBA = `
import asyncio, os, sys
library, prefix, cache = sys.argv[1:]
sys.path.insert(0, library)
sys.excepthook = lambda _kind, error, _trace: print(error, file=sys.stderr)
from rattler import Client, Gateway, VirtualPackage, install, solve
async def main():
    client = Client(headers={"Authorization": os.environ["AUTHORIZATION"]} if "AUTHORIZATION" in os.environ else None)
    records = await solve([os.environ["CHANNEL"]], ["micromamba 2.*"], Gateway(cache, client=client), virtual_packages=VirtualPackage.detect())
    await install(records, prefix, cache, client=client, execute_link_scripts=False, show_progress=False)
    os._exit(0)
asyncio.run(main())`;

export const NEEDS_PYTHON = 'Python 3.10 or newer, or one of micromamba, mamba and conda';
export const INSTALL_PYTHON = '`sudo apt-get install python3-venv`, or on Fedora `sudo dnf install python3`';

function hasPython(): boolean {
  return spawnSync('python3', ['-c', 'import sys; sys.exit(sys.version_info < (3, 10))']).status === 0;
}

/** Whether this machine has what `installFromCondaForge` needs, apart from the network. */
export function canUseCondaForge(): boolean {
  return findConda() !== undefined || hasPython();
}

/** As `installProgram`, through the mirror that the machine's conda settings name. */
export function installFromCondaForge(name: ProgramName, machine: BuilderMachine = builderMachine()): string | undefined {
  let sources: CondaSources;
  try {
    sources = readCondaSources(machine);
  } catch (error) {
    // A client may accept settings that CorpGrid cannot read.
    if (findConda() !== undefined) return installProgram(name);
    process.stderr.write(`${messageOf(error)}\n`);
    return undefined;
  }
  if (findConda() === undefined) {
    const otherwise = { source: 'from conda-forge', install: (folder: string) => installMicromamba(folder, sources) };
    if (installProgram('micromamba', { otherwise }) === undefined) return undefined;
  }
  return installProgram(name, { channel: mirrorOfCondaForge(sources) });
}

function installMicromamba(folder: string, sources: CondaSources): void {
  if (!hasPython()) throw new Error(`this needs ${NEEDS_PYTHON}`);
  mkdirSync(path.dirname(folder), { recursive: true });
  const draft = mkdtempSync(`${folder}.installing-`);
  try {
    const library = path.join(draft, 'library');
    const cache = path.join(draft, 'cache');
    const [python, ...pip] = findPip(draft);
    run(python, [...pip, ...PIP_INSTALL, '--require-hashes', '--only-binary', ':all:', '--target', library, '--requirement', RATTLER]);
    const { url, authorization, token = '', tokenAt = 0 } = sources.channel('conda-forge');
    const [authority] = sources.authorities;
    const env = {
      ...process.env,
      CHANNEL: new URL(url.pathname.slice(0, tokenAt) + token + url.pathname.slice(tokenAt), url).href,
      AUTHORIZATION: authorization,
      ...(sources.proxy && { http_proxy: sources.proxy, https_proxy: sources.proxy }),
      ...(authority !== undefined && path.isAbsolute(authority) && { SSL_CERT_FILE: authority }),
    };
    run(python, ['-I', '-B', '-c', INSTALL_MICROMAMBA, library, folder, cache], { env });
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
}

/** The command that runs pip. Debian and Ubuntu install Python without it, and without the part of `venv` that would add it. */
function findPip(draft: string): readonly [python: string, ...args: string[]] {
  try {
    run('python3', ['-m', 'venv', path.join(draft, 'venv')]);
    return [path.join(draft, 'venv', 'bin', 'python'), '-m', 'pip'];
  } catch (error) {
    if (findPackageClient() !== 'apt-get') throw error;
  }
  // Before Python 3.12, pip also needs distutils, which is a package of its own.
  const needsDistutils =
    spawnSync('python3', ['-c', 'import sys; sys.version_info >= (3, 12) or __import__("distutils.cmd")']).status !== 0;
  unpackPackages('apt-get', ['python3-pip-whl', ...(needsDistutils ? ['python3-distutils'] : [])], draft);
  const folders = globSync(['usr/share/python-wheels/pip-*.whl', 'usr/lib/python3.*'], { cwd: draft }).map((name) =>
    path.join(draft, name),
  );
  return ['python3', '-c', `import runpy, sys; sys.path[:1] = ${JSON.stringify(folders)}; runpy.run_module("pip", run_name="__main__")`];
}
