import { type Command, InvalidArgumentError, Option } from 'commander';

import { once, PRUNE, repeated, withGrid, withNotify } from './job-commands.ts';
import type { RunOptions } from './run/run-options.ts';

const EXAMPLES = `Examples:
  corpgrid run --array 1-10 -- python3 simulate.py --seed {index}
  corpgrid run --each 'logs/*.log' -- sh -c 'grep ERROR {file} | wc -l'
  corpgrid run --csv rows.csv --output 'out/*' -- ./train.sh {rate} {mode}
  corpgrid run --conda python=3.12,numpy --csv params.csv --output '*.png' -- python simulate.py {rate}

Placeholders in the command, --env and --output: {shard} and {shards}, and those of the shard source.
No shell is involved unless the command is one. The shards' standard output is printed in order.
`;

function variable(text: string, earlier: readonly string[] = []): string[] {
  if (text.includes('=')) return [...earlier, text];
  if (process.env[text] === undefined) throw new InvalidArgumentError('Your shell does not export this variable. Write NAME=VALUE.');
  return [...earlier, `${text}=${process.env[text]}`];
}

export function runCommand(program: Command): void {
  const command = program
    .command('run')
    .usage('[options] -- COMMAND [ARG...]')
    .argument('[command...]', 'the program and its arguments')
    .description('run a command on the grid, once for each file, row or index, and download its outputs')
    .showHelpAfterError('(the command comes after --; --help shows the options)')
    .addHelpText('before', EXAMPLES)
    .optionsGroup('Shards (several sources give every combination; default: a single shard):')
    .option(
      '--each <glob...>',
      'one shard per matching file, or folder if it ends in /, as {file}, {dir}, {name} and {stem}; also s3://BUCKET/GLOB; repeatable',
    )
    .option('--csv <file>', 'one shard per row, with each column as {column}', once)
    .option('--jsonl <file>', 'one shard per line, with the line as standard input and each field as {field}', once)
    .option('--lines <file>', 'one shard per line that is not blank, as {line}; - reads standard input', once)
    .option('--array <ranges>', 'one shard per index, as {index}: 0-9,15 or 0-100:10', once)
    .option('--grid <name=a,b>', 'one shard per combination of the listed values, each as {name}; repeatable', repeated)
    .optionsGroup('Files:')
    .option('--workdir <dir>', 'folder or .tar.gz that every shard starts with (default: this folder); files that look secret are withheld')
    .option('--no-workdir', 'start with an empty working directory')
    .option('--input <path...>', 'a file, folder or s3://BUCKET/KEY for every shard; repeatable')
    .option('--exclude <glob...>', 'never send these files, and hide them from shards; patterns as in .gitignore; repeatable')
    .option('--stdin', 'read standard input to its end, and give it to every shard')
    .option('--from <job>', 'start with the output files of this job, which --each then matches; waits for it; repeatable', repeated)
    .option('--output <glob>', 'return only these files, or none (default: all new and changed files); repeatable', repeated)
    .option('--out <dir>', 'where the outputs are downloaded (default: ./results), or s3://BUCKET/PREFIX')
    .addOption(new Option('--apply', 'write the changed files into the project instead').conflicts(['out', 'local', 'print']))
    .option(...PRUNE)
    .option('--table <file.csv>', 'write each shard’s parameters, exit code, time and result fields as one table; - for stdout')
    .optionsGroup(
      'Environment (default: a Python script’s PEP 723 header, your active virtual or conda environment, or the machine’s programs):',
    )
    .option('--capture', 'try the first shard here, and send the programs, files and variables that it used (Linux)')
    .option('--conda <packages>', 'conda packages, as in python=3.12,numpy, or an environment.yml; repeatable', repeated)
    .option('--channel <name>', 'a conda channel to search before the builder’s own; repeatable', repeated)
    .option('--pip <packages>', 'Python packages, a requirements.txt, or . for your own project; repeatable', repeated)
    .option('--npm <packages>', 'npm packages, a package.json or a package-lock.json; repeatable', repeated)
    .option('--image <reference>', 'a container image; without a command, its entrypoint runs', once)
    .option('--lock <file>', 'exactly the packages that `corpgrid environments lock` printed', once)
    .option('--bring <program>', 'send a Linux program that is installed here, by its name, path or folder; repeatable', repeated)
    .option('--no-environment', 'ignore the header of the script, and an active virtual or conda environment')
    .optionsGroup('Each shard:')
    .addOption(
      new Option('--clean', 'start without your variables, time zone and locale; only the project’s files count').conflicts('capture'),
    )
    .option('--env <name[=value]>', 'an environment variable; without a value your own, even if it looks secret; repeatable', variable)
    .option('--ok-exit <codes>', 'exit codes that count as success, such as 0,1 (default: 0)', once)
    .option('--cpus <n>', 'cores to reserve (default: 1)')
    .option('--gpus <n>', 'GPUs to reserve')
    .option('--gpu-memory <size>', 'only GPUs of at least this size, such as 24G')
    .option('--gpu-type <pattern>', 'only GPUs with this in their vendor or name, such as A100; or `integrated`')
    .option('--uses <name[=n]>', 'hold a licence or other counted resource, which `corpgrid resources` lists; repeatable', repeated)
    .option('--memory <size>', 'memory limit, such as 512M (default: 2G, and more for a shard that runs out)')
    .option('--time <duration>', 'time limit, such as 90s, 10m or 2h (default: 1d)')
    .option('--processes <n>', 'limit of processes and threads')
    .option('--scratch <size>', 'limit of what it writes to its working directory and /tmp')
    .option('--max-output <size>', 'limit of its outputs (default: 4G; none for a session)')
    .option('--checkpoint <interval>', 'save its checkpoint directory, or a session’s files, this often, such as 5m')
    .option('--checkpoint-signal <name>', 'signal that asks the program to write a checkpoint: SIGUSR1, SIGUSR2 or SIGHUP')
    .optionsGroup('A session, such as a notebook:')
    .option('--publish <[local:]port>', 'make this port available on 127.0.0.1, and save the changed files; repeatable', repeated)
    .option('--continue', 'start with the files and the home folder of your last session in this folder')
    .option('--no-continue', 'start with the local files, and do not ask')
    .option('--idle-stop <duration>', 'end it after this time without computing or input (default: 1h)')
    .optionsGroup('Access (default: none):')
    .option('--allow-host <host:port>', 'a host that it may reach through a proxy (default port: 443); repeatable', repeated)
    .option('--grid-models', 'let it call the grid’s models at OPENAI_BASE_URL, charged to your tenant')
    .option('--mount <name>', 'a folder that agents share, read-only at /data/NAME; repeatable', repeated)
    .option('--secret <name>', 'a secret from `corpgrid secrets`, as the variable of that name; repeatable', repeated)
    .optionsGroup('The job:')
    .option('--name <name>', 'the name of the job (default: the name of the program)')
    .option('--max-parallel <n>', 'shards that may run at the same time')
    .option('--retries <n>', 'further attempts for a shard that fails by its own fault (default: 0)')
    .option('--fail-fast', 'stop at the first failed shard')
    .option('--cache', 'reuse the results of earlier shards with the same command, environment and inputs')
    .option('--quorum <n>', 'devices that must compute the same result (default: 1, unverified)')
    .option('--os <system>', 'the systems that may run it: linux (default), windows, macos or any; repeatable', repeated)
    .option('--copies <switch>', '`off` gives a suspended or overdue shard no spare copy on another machine (default: on)')
    .option('--watch <switch>', '`off` does not record which files the program missed (default: on)')
    .option('--power <source>', '`any` also uses machines that run on battery (default: mains)')
    .option('--pool <name>', 'run only on devices of this pool, which `corpgrid pools` lists; repeatable', repeated)
    .option('--priority <n>', 'from -100 to 100, among the jobs of your tenant (default: 0)')
    .option('--no-wait', 'return as soon as the grid has the job')
    .option('--print', 'write the equivalent job file to stdout instead of submitting')
    .option('--local', 'run one shard on this machine, in the same sandbox; only an environment needs a grid')
    .option('--shard <n>', 'with --local: the shard to run (default: 0)', once)
    .option('--shell', 'with --local: if the shard fails, open a shell in its sandbox, with the files as it left them');
  withGrid(withNotify(command).optionsGroup('Options:')).action(async (operands: string[], options: RunOptions) => {
    const { runJob } = await import('./run/run-job.ts');
    await runJob(operands, program.args, options);
  });
}
