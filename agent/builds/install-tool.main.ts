import { findConda, installProgram } from '#runtime/programs/programs.js';

import { type BuildTool, NO_CONDA } from './build-tools.ts';

/** Installs one build tool. That blocks, so it has a process of its own. */

// Under a root agent, builds run as another user.
process.umask(0o022);
if (findConda() === undefined) process.exitCode = NO_CONDA;
else installProgram(process.argv[2] as BuildTool);
