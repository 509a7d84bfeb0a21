import { existsSync } from 'node:fs';
import { link } from 'node:fs/promises';

import { FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import type { LockedCondaPackage } from '#contract/environments/environment-lock.ts';

import type { BuildWorkspace } from './build-workspace.ts';
import { installConda } from './conda.ts';

/**
 * The files of an environment have a fixed time, so Python would take its bytecode for stale and compile it at every start. Packages ship
 * tests and templates that do not compile, and pip cannot change a finished environment. Each of four processes compiles its share of the
 * modules whose bytecode lacks the hash of their source.
 */
export const COMPILE = String.raw`
cd ${ENVIRONMENT_PATH} || exit
[ -x bin/python ] && echo 'corpgrid: compiling the Python modules' >&2 && for share in 0 1 2 3; do bin/python -I -S -B -W ignore -c '
import contextlib, importlib.util as util, os, py_compile, re, sys
library = os.path.abspath("lib/" + os.__file__.split("/")[-2])
files = [f"{folder}/{name}" for folder, _, names in os.walk(library) for name in names if name.endswith(".py")]
for file in sorted(file for file in files if not re.search("/(tests?|idlelib|lib2to3|site-packages/pip)/", file))[int(sys.argv[1]) :: 4]:
    with contextlib.suppress(OSError), open(util.cache_from_source(file), "rb") as code, open(file, "rb") as source:
        if code.read(16) == util.MAGIC_NUMBER + b"\1\0\0\0" + util.source_hash(source.read()):
            continue
    with contextlib.suppress(Exception):
        py_compile.compile(file, invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH)
' $share 2>/dev/null & done; wait`;

/**
 * Installs and compiles the conda packages of an interpreter, or copies them from an earlier build of the tenant. The copy is made before
 * any other package is there, and its key has the hash of each package in it, so no other package can have changed it.
 */
export async function installInterpreter(workspace: BuildWorkspace, packages: readonly LockedCondaPackage[]): Promise<void> {
  const { cache, hasMounts } = workspace;
  if (!cache || !hasMounts || !existsSync('/bin/tar') || packages.some(({ sha256 }) => !sha256)) return installConda(workspace, packages);
  const key = JSON.stringify(packages);
  const step = { tool: 'micromamba', goal: 'copy the interpreter', isQuery: true } as const;
  const kept = await cache.find(key);
  const inputPath = `${workspace.tree}.tar`;
  // Another build may evict the file at any time.
  if (kept !== undefined) await link(kept, inputPath).catch(() => undefined);
  if (!existsSync(inputPath)) {
    await installConda(workspace, packages);
    await workspace.run({ ...step, argv: ['/bin/sh', '-c', `${COMPILE}; exec /bin/tar -cf - .`], keepAs: key });
  } else {
    workspace.note('copying the interpreter of an earlier build');
    // The cached file's name ends in its hash, and each build that finds it sets its time.
    const snapshot = await FileSnapshot.take(inputPath, [{ path: '', sha256: kept?.slice(-64) }], { onlyContents: true });
    const unpacking = workspace.run({ ...step, argv: ['/bin/tar', '-xmof', '-', '-C', ENVIRONMENT_PATH], inputPath });
    await Promise.allSettled([unpacking]);
    // Damage also explains a failure of tar.
    const damage = await snapshot.damage();
    if (damage !== null) throw damage;
    await unpacking;
  }
}
