import { z } from 'zod';

import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';

import { BuildFailure } from './build-failure.ts';
import type { BuildWorkspace } from './build-workspace.ts';

/**
 * A source distribution is compiled with whatever the builder has, so its modules may load libraries that other machines lack. Wheels from
 * an index bring their own.
 */

/** The libraries that a manylinux wheel may expect on every machine, as far as compilers add them. */
const STANDARD_LIBRARIES = /^(ld-linux.*|lib(c|m|mvec|dl|rt|pthread|util|resolv|anl|gcc_s|stdc\+\+|atomic|z))\.so/;
/** The oldest C library that an agent can have is 2.28. */
const OLDEST_GLIBC_MINOR = 28;
const MAX_LIBRARIES_IN_WARNING = 3;

/** Prints, for each package that was compiled here, the libraries that it loads and the newest version of the C library that it needs. */
const INSPECT = String.raw`
import importlib.metadata, json, re, subprocess
found = []
for package in importlib.metadata.distributions():
    if "-linux_" in (package.read_text("WHEEL") or "") and (package.read_text("INSTALLER") or "").strip() == "uv":
        modules = [file.locate() for file in package.files or [] if file.suffix == ".so"]
        loaded = "".join(subprocess.run(["ldd", module], capture_output=True, text=True).stdout for module in modules)
        minors = [int(minor) for module in modules for minor in re.findall(rb"\0GLIBC_2\.(\d+)", module.read_bytes())]
        found.append({"name": package.metadata["Name"], "libraries": re.findall(r"(\S+) => (/\S+)", loaded), "glibc": max(minors, default=0)})
print(json.dumps(found))`;

const Compiled = z.array(z.object({ name: z.string(), libraries: z.array(z.tuple([z.string(), z.string()])), glibc: z.number() }));

/** Empty if the inspection fails, as on a builder without `ldd`: the environment may still work, and the log has the error. */
async function compiledPackages(workspace: BuildWorkspace, env: Readonly<Record<string, string>>): Promise<z.infer<typeof Compiled>> {
  const argv = [`${ENVIRONMENT_PATH}/bin/python`, '-I', '-B', '-c', INSPECT];
  try {
    const { stdout } = await workspace.run({ tool: 'uv', goal: 'inspect the compiled packages', argv, env, isQuery: true });
    // The start-up files of packages may print lines of their own.
    return Compiled.parse(JSON.parse(/^\[(\{"name".*)?\]$/m.exec(stdout)?.[0] ?? '[]'));
  } catch (error) {
    if (error instanceof BuildFailure) return [];
    throw error;
  }
}

/** Warns in the build's log of each package that needs the builder's libraries. It is no error, because machines are often alike. */
export async function warnOfSystemLibraries(workspace: BuildWorkspace, env: Readonly<Record<string, string>>): Promise<void> {
  for (const { name, libraries, glibc } of await compiledPackages(workspace, env)) {
    const outside = libraries.filter(([library, file]) => !file.startsWith(`${ENVIRONMENT_PATH}/`) && !STANDARD_LIBRARIES.test(library));
    const needs = [...new Set(outside.map(([library]) => library))].slice(0, MAX_LIBRARIES_IN_WARNING);
    if (glibc > OLDEST_GLIBC_MINOR) needs.push(`glibc 2.${glibc}`);
    if (needs.length === 0) continue;
    workspace.note(
      `warning: ${name} was compiled on this builder, and runs only on machines that also have ${needs.join(', ')}. ` +
        'Fix: take it from conda, or add c-compiler and its libraries with --conda',
    );
  }
}
