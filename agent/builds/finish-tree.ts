import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';

import { type BuildWorkspace, SCRATCH_PATH } from './build-workspace.ts';

/**
 * The files of an environment have a fixed time, so Python would take its bytecode for stale and compile it at every start. Packages ship
 * tests and templates that do not compile, and pip cannot change a finished environment. Each of four processes compiles its share of the
 * modules whose bytecode lacks the hash of their source.
 */
const COMPILE = String.raw`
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

/** conda's history file has the time of the build, which would change the environment's hash. A needless chmod makes a file look changed. */
const TIDY = String.raw`
rm -rf .lock ${SCRATCH_PATH} 2>/dev/null || { chmod -R u+rwX ${SCRATCH_PATH} && rm -rf ${SCRATCH_PATH}; } || exit
: >conda-meta/history
find . ! -type l ! -perm -555 \( -type d -o ! -perm -444 -o -perm /111 \) -exec chmod a+rX {} + 2>/dev/null || chmod -R a+rX .`;

/** Removes the package managers' caches and uv's lock file from the tree, and lets every user read it. Not for a cross build. */
export async function finishTree(workspace: BuildWorkspace, { compiles = false } = {}): Promise<void> {
  const script = `cd ${ENVIRONMENT_PATH} || exit${compiles ? COMPILE : ''}${TIDY}`;
  await workspace.run({ tool: 'micromamba', goal: 'finish the environment', argv: ['/bin/sh', '-c', script] });
}
