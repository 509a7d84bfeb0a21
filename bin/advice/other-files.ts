import { createReadStream } from 'node:fs';
import path from 'node:path';
import { text as readText } from 'node:stream/consumers';

import { DEFAULT_RUN_MIB } from '#contract/agent/auto-memory.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { flagsOf, translateDirectives } from '#sdk/client/pack/slurm/directives.ts';
import { slurmSettings, slurmVariablesIn } from '#sdk/client/pack/slurm/variables.ts';
import { parseMiB } from '#sdk/client/run-flags/units.ts';

/** Recognises the files that are mistaken for job files, and gives the command that runs each. */

const HEAD_BYTES = 65_536;
const SBATCH = /^[ \t]*#SBATCH\s/m;

/**
 * Each kind is recognised by the file's name or content. In `fix`, `FILE` stands for the file's base name, `PATH` for its path as typed,
 * and `OPTIONS` for the options that `run` needs.
 */
const KINDS: readonly (readonly [name: RegExp | null, content: RegExp | null, what: string, fix: string])[] = [
  [/\.py$/, /^#!.*python/, 'a Python program', 'corpgrid run OPTIONS-- python3 FILE'],
  [/\.(sbatch|slurm)$/, SBATCH, 'a Slurm script', 'corpgrid run OPTIONS-- bash FILE'],
  [/\.(ba)?sh$|\.pbs$/, /^#!.*\b(ba)?sh\b/, 'a shell script', 'corpgrid run OPTIONS-- bash FILE'],
  [/\.[cm]?[jt]s$/, null, 'a Node program', 'corpgrid run OPTIONS--conda nodejs -- node FILE'],
  [/\.r$/, null, 'an R program', 'corpgrid run OPTIONS--conda r-base -- Rscript FILE'],
  [/\.ipynb$/, null, 'a notebook', 'corpgrid run OPTIONS--pip nbconvert,ipykernel -- jupyter nbconvert --to notebook --execute FILE'],
  [/^makefile$|\.mk$/, null, 'a Makefile', 'corpgrid run OPTIONS-- make -f FILE'],
  [
    /^(docker|container)file\b|\.dockerfile$/,
    null,
    'a Dockerfile',
    'build the image and push it to a registry, then: corpgrid run --image IMAGE -- COMMAND',
  ],
  [/^requirements.*\.txt$/, null, 'a list of Python packages', 'corpgrid run --pip PATH -- COMMAND'],
  [/^package(-lock)?\.json$/, null, 'a list of npm packages', 'corpgrid run --npm PATH -- COMMAND'],
  [/\.csv$/, null, 'a table', 'to run a command for each row: corpgrid run --csv PATH -- COMMAND {COLUMN}'],
  [
    /\.jsonl$/,
    /^\{.*"custom_id".*\}\s*\n\{/,
    'a file of JSON lines',
    'for requests to a model: corpgrid batches run PATH --out answers; for a command on each line: corpgrid run --jsonl PATH -- COMMAND',
  ],
  [/\.(gguf|safetensors)$/, null, 'a model', 'corpgrid models pull PATH'],
  [/\.(wasm|wgsl|cu|ptx|metal)$/, null, 'a module', 'name it as `module` in a job file, and submit that file'],
  [null, /^#!(?!.*corpgrid)/, 'a script', 'corpgrid run OPTIONS-- ./FILE'],
  [null, /^(?![^]*^(?:run|module|jobs):)[^]*^dependencies:/my, 'a conda environment', 'corpgrid run --conda PATH -- COMMAND'],
  [
    null,
    /^(?![^]*^(?:run|module|jobs):)[^]*^(?:apiVersion|services):/my,
    'a Kubernetes or Compose file',
    'corpgrid run --image IMAGE -- COMMAND',
  ],
];

/** The options of `run` that replace Slurm's directives and variables, and sentences about what they do not replace. */
function slurmAdvice(name: string, script: string): { flags: string[]; notes: string[] } {
  if (!SBATCH.test(script) && !script.includes('SLURM_')) return { flags: [], notes: [] };
  const { options, tasks, dropped } = translateDirectives(script);
  // A program that the script starts may read the index too.
  const variables = new Set([...(options.array === undefined ? [] : ['SLURM_ARRAY_TASK_ID']), ...slurmVariablesIn(script)]);
  const { flags, unknown } = slurmSettings([...variables], {
    name: options.name ?? name,
    array: options.array,
    cpus: Number(options.cpus ?? 1),
    tasks,
    gpus: Number(options.gpus ?? 0),
    memoryMiB: ifPossible(() => parseMiB(options.memory ?? '', '--memory', Infinity)) ?? DEFAULT_RUN_MIB,
  });
  const commands = [...new Set(script.match(/(?<=^[ \t]*)(srun|scontrol|module)(?= )/gm))];
  const notes = [
    dropped.length > 0 && `No option replaces ${dropped.join(', ')}`,
    unknown.length > 0 && `Set ${unknown.join(', ')} yourself with --env`,
    commands.length > 0 && `Remove ${commands.join(' and ')} from the script, because a shard has no such command`,
  ];
  return { flags: [...flagsOf(options), ...flags], notes: notes.filter((note) => note !== false) };
}

/** The error for a file that `submit` has refused, if it is of another kind. */
export async function otherKindError(file: string): Promise<GridError | null> {
  const head = await readText(createReadStream(file, { end: HEAD_BYTES })).catch(() => null);
  if (head === null) return null;
  const folder = path.dirname(file);
  const name = path.basename(file);
  const [, , what, fix] =
    KINDS.find(([named, content]) => named?.test(name.toLowerCase()) || (content !== null && head.search(content) >= 0)) ?? [];
  if (fix === undefined) return null;
  const { flags, notes } = slurmAdvice(name, head);
  const options = [...(folder === '.' ? [] : ['--workdir', folder]), ...flags].map((word) => `${shellWord(word)} `).join('');
  const words: Readonly<Record<string, string>> = { OPTIONS: options, FILE: shellWord(name), PATH: shellWord(file) };
  return new GridError('BAD_SPEC', [`${file} is ${what}, not a job file`, ...notes].join('. '), {
    fix: fix.replaceAll(/OPTIONS|FILE|PATH/g, (word) => words[word] ?? word),
  });
}
