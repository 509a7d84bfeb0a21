import type { ProgramName } from '#runtime/programs/programs.js';

import { installFromCondaForge } from './conda-forge-programs.ts';

/** Installs one program. The installation blocks, so it runs in a process of its own. */

// Under a root agent, builds run as another user.
process.umask(0o022);
installFromCondaForge(process.argv[2] as ProgramName);
