/** What the job packer uses of this machine's programs. It needs Node, so the web UI's build replaces this module. */

export { startCapture } from '../capture/start-capture.ts';
export { packActiveEnvironment } from './active-environment.ts';
export { bringPrograms } from './bring-programs.ts';
