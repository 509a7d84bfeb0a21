import { execFileSync, spawnSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import path from 'node:path';

const program = process.env['CORPGRID_LLAMA_SERVER'] ?? 'llama-server';

/** The llama-server that CORPGRID_LLAMA_SERVER names, or the one on the PATH; undefined where there is none. Debian has no package of it; conda-forge has. */
export const LLAMA_SERVER = spawnSync(program, ['--version'], { stdio: 'ignore' }).status === 0 ? program : undefined;

/** The installation of a program in a conda environment, which an agent shares so that a sandbox can run it from /data/NAME. */
export function shared(name: string, command: string): { readonly agentOptions: string[]; readonly bin: string } {
  const file = realpathSync(execFileSync('sh', ['-c', 'command -v "$0"', command], { encoding: 'utf8' }).trim());
  return { agentOptions: ['--share', `${name}=${path.dirname(path.dirname(file))}`], bin: `/data/${name}/bin` };
}
