/** What the job packer uses of this folder. It needs Node, so the web UI's build replaces this module. */

export { packActiveEnvironment } from './active-environment.ts';
export { bringPrograms } from './bring-programs.ts';
