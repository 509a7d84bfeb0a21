import { IMAGE_ENTRYPOINT } from '#contract/environments/built-environment.ts';
import { PROGRAM_PATH } from '#agent/sandbox/process-tree.ts';

import type { PreparedAttempt } from '../driver.ts';

export interface Command {
  /** Empty if the attempt asks for an entrypoint that its environment lacks. */
  readonly argv: readonly string[];
  readonly cwd?: string | undefined;
}

/** What an attempt starts. As in Docker, an image's entrypoint starts in the image's folder, and arguments replace the image's command. */
export function commandOf({ process, args }: PreparedAttempt): Command {
  const argv = process?.argv ?? [PROGRAM_PATH, ...args];
  if (argv[0] !== IMAGE_ENTRYPOINT) return { argv };
  const { entrypoint = [], command = [], workdir } = process?.environment ?? {};
  return { argv: [...entrypoint, ...(argv.length > 1 ? argv.slice(1) : command)], cwd: workdir };
}
