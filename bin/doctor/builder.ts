import { canUseCondaForge, INSTALL_PYTHON, NEEDS_PYTHON } from '#agent/builds/conda-forge-programs.ts';
import { readCondaSources } from '#agent/builds/sources/conda-sources.ts';
import { readNpmSources } from '#agent/builds/sources/npm-sources.ts';
import { readPythonSources } from '#agent/builds/sources/python-sources.ts';
import { builderMachine, type BuilderMachine, SettingsError } from '#agent/builds/sources/settings.ts';

import { ok, type Verdict, warn } from './finding.ts';

/** Whether this machine could build environments, and from which sources. It contacts none of them. */
export function checkBuilder(machine: BuilderMachine = builderMachine(), hasTools = canUseCondaForge()): Verdict {
  if (!hasTools) {
    return warn(`as a builder, this machine needs ${NEEDS_PYTHON}; running jobs needs none`, `run ${INSTALL_PYTHON}`);
  }
  try {
    const conda = readCondaSources(machine);
    const { indexes, findLinks } = readPythonSources(machine);
    const sources = [
      ...conda.channels.map((name) => conda.channel(name)),
      ...indexes,
      ...findLinks,
      ...readNpmSources(machine).registries.values(),
    ];
    return ok(`as a builder, this machine uses ${[...new Set(sources.map(({ url }) => url.host || url.pathname))].join(', ')}`);
  } catch (error) {
    if (error instanceof SettingsError) return warn(error.message, 'correct it if this machine is a builder');
    throw error;
  }
}
