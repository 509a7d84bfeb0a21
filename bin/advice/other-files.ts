import { createReadStream } from 'node:fs';
import path from 'node:path';
import { text as readText } from 'node:stream/consumers';

import { GridError } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

/** Recognises the files that are mistaken for job files, and gives the command that runs each. */

const HEAD_BYTES = 16_384;

/** By name, or by content for YAML. `FILE` stands for the file's name in its folder, and `PATH` for its path as typed. */
// prettier-ignore
const KINDS: readonly (readonly [name: RegExp | null, content: RegExp | null, what: string, fix: string])[] = [
  [null, /^#SBATCH\s/m, 'a Slurm script', 'corpgrid run OPTIONS-- bash FILE'],
  [/\.py$/, /^#!.*python/, 'a Python program', 'corpgrid run OPTIONS-- python3 FILE'],
  [/\.(ba)?sh$|\.pbs$/, /^#!.*\b(ba)?sh\b/, 'a shell script', 'corpgrid run OPTIONS-- bash FILE'],
  [/\.[cm]?[jt]s$/, null, 'a Node program', 'corpgrid run OPTIONS--conda nodejs -- node FILE'],
  [/\.r$/, null, 'an R program', 'corpgrid run OPTIONS--conda r-base -- Rscript FILE'],
  [/\.ipynb$/, null, 'a notebook', "corpgrid run OPTIONS--pip nbconvert,ipykernel --output '*.nbconvert.ipynb' -- jupyter nbconvert --to notebook --execute FILE"],
  [/^makefile$|\.mk$/, null, 'a Makefile', 'corpgrid run OPTIONS--output PATTERN -- make -f FILE'],
  [/^(docker|container)file\b|\.dockerfile$/, null, 'a Dockerfile', 'build the image and push it to a registry, then: corpgrid run --image IMAGE -- COMMAND'],
  [/^requirements.*\.txt$/, null, 'a list of Python packages', 'corpgrid run --pip PATH -- COMMAND'],
  [/^package(-lock)?\.json$/, null, 'a list of npm packages', 'corpgrid run --npm PATH -- COMMAND'],
  [/\.csv$/, null, 'a table', 'to run a command for each row: corpgrid run --csv PATH -- COMMAND {COLUMN}'],
  [/\.jsonl$/, /^\{.*"custom_id".*\}\s*\n\{/, 'a file of JSON lines', 'for requests to a model: corpgrid batches run PATH --out answers; for a command on each line: corpgrid run --jsonl PATH -- COMMAND'],
  [/\.(gguf|safetensors)$/, null, 'a model', 'corpgrid models pull PATH'],
  [/\.(wasm|wgsl|cu|ptx|metal)$/, null, 'a module', 'name it as `module` in a job file, and submit that file'],
  [null, /^#!(?!.*corpgrid)/, 'a script', 'corpgrid run OPTIONS-- ./FILE'],
  [null, /^(?![^]*^(?:run|module|jobs):)[^]*^dependencies:/my, 'a conda environment', 'corpgrid run --conda PATH -- COMMAND'],
  [null, /^(?![^]*^(?:run|module|jobs):)[^]*^(?:apiVersion|services):/my, 'a Kubernetes or Compose file', 'corpgrid run --image IMAGE -- COMMAND'],
];

/** Slurm reads `M`, `M:S`, `H:M:S`, `D-H`, `D-H:M` and `D-H:M:S`. */
function slurmTime(time: string): string {
  const units = time.includes('-') ? 'dhms' : time.split(':').length === 3 ? 'hms' : 'ms';
  return time
    .split(/[-:]/)
    .map((amount, n) => (Number(amount) === 0 ? '' : `${Number(amount)}${units[n]}`))
    .join('');
}

/** The options of `run` for the `#SBATCH` lines that have one. */
function slurmOptions(script: string): string[] {
  const valueOf = (names: string): string | undefined =>
    new RegExp(String.raw`^#SBATCH.*?\s(?:${names})[= ]*(\d[^\s]*)`, 'm').exec(script)?.[1];
  const [array, parallel] = valueOf('--array|-a')?.split('%') ?? [];
  const options = {
    array,
    'max-parallel': parallel,
    env: array && 'SLURM_ARRAY_TASK_ID={index}',
    cpus: valueOf('--cpus-per-task|-c'),
    gpus: valueOf(String.raw`--gpus|-G|--gres[= ]gpu:(?:\w+:)?`),
    memory: valueOf('--mem')?.replace(/\d$/, '$&M'),
    time: slurmTime(valueOf('--time|-t') ?? '0'),
  };
  return Object.entries(options).flatMap(([name, value]) => (value ? [`--${name}`, value] : []));
}

/** The error for a file that `submit` has refused, if it is of another kind. */
export async function otherKindError(file: string): Promise<GridError | null> {
  const head = await readText(createReadStream(file, { end: HEAD_BYTES })).catch(() => null);
  if (head === null) return null;
  const [folder, name] = [path.dirname(file), path.basename(file)];
  const [, , what, fix] =
    KINDS.find(([named, content]) => named?.test(name.toLowerCase()) || (content !== null && head.search(content) >= 0)) ?? [];
  if (fix === undefined) return null;
  const options = [...(folder === '.' ? [] : ['--workdir', folder]), ...slurmOptions(head)].map((word) => `${shellWord(word)} `).join('');
  const words: Readonly<Record<string, string>> = { OPTIONS: options, FILE: shellWord(name), PATH: shellWord(file) };
  return new GridError('BAD_SPEC', `${file} is ${what}, not a job file`, {
    fix: fix.replaceAll(/OPTIONS|FILE|PATH/g, (word) => words[word] ?? word),
  });
}
