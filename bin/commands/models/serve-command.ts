import { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { note, onOneLine, print, printResult } from '#bin/terminal/print.ts';
import type { ServerFailure } from '#contract/inference/model-server.ts';
import { ModelName, type ModelReport } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';

import { withGrid } from '../jobs/job-commands.ts';
import { runCommand } from '../jobs/run-command.ts';
import type { RunOptions } from '../jobs/run/run-options.ts';
import { clientOf, parseWhole } from '../settings.ts';

const EXAMPLE = 'corpgrid models serve NAME --port 8000 --conda llama.cpp --input m.gguf -- llama-server -m m.gguf --port 8000';

/** The options of `run` that apply to a server, by their heading. */
const RUN_OPTIONS = {
  'Files:': 'workdir no-workdir input',
  'Environment:': 'conda channel pip npm image lock bring no-environment env',
  'Each replica:': 'cpus gpus gpu-memory gpu-type uses memory time processes scratch power pool priority',
  'Access (default: none):': 'allow-host grid-models mount secret',
};
const DESCRIPTIONS: Readonly<Record<string, string>> = {
  memory: 'memory limit, such as 16G (default: what its machine can spare)',
  time: 'time limit, such as 12h (default: none)',
  scratch: 'limit of its home folder and of what else it writes (default: 10G)',
};

interface ServeOptions extends RunOptions {
  readonly port: string;
  readonly model?: string;
  readonly startTimeout?: string;
  readonly idleTimeout?: string;
  readonly tenant?: string;
}

export function serveCommand(program: Command, models: Command): void {
  const command = models
    .command('serve')
    .usage('NAME --port PORT [options] -- COMMAND [ARG...]')
    .argument('<name>')
    .argument('[command...]', 'the server and its arguments')
    .description('register a model whose server, such as vLLM, the grid starts on demand')
    .addHelpText('before', `Example:\n  ${EXAMPLE}\n`)
    .requiredOption('--port <port>', 'the port on which the command serves OpenAI’s API')
    .option('--model <id>', 'which model answers, if the server lists several (default: the one with this name)')
    .option('--start-timeout <duration>', 'how long the command may take until it answers (default: 15m)')
    .option('--idle-timeout <duration>', 'stop a server after this time without requests (default: 30m)')
    .option('--tenant <name>', 'run replicas with the pools, secrets and quotas of this tenant (default: yours)');
  const other = new Command();
  runCommand(other);
  for (const [heading, names] of Object.entries(RUN_OPTIONS)) {
    for (const option of other.commands.flatMap(({ options }) => options).filter((one) => names.split(' ').includes(one.name()))) {
      option.description = DESCRIPTIONS[option.name()] ?? option.description.replace('shard', 'replica');
      command.addOption(option.helpGroup(heading));
    }
  }
  withGrid(command).action((name: string, operands: string[], options: ServeOptions) => serve(name, operands, program.args, options));
}

async function serve(name: string, operands: readonly string[], typed: readonly string[], options: ServeOptions): Promise<void> {
  const [{ commandOf, packCommand }, { showUpload }, { jobOfFlags, namingFlags }, { parseSeconds }, { diskWarnings }] = await Promise.all([
    import('../jobs/run/run-job.ts'),
    import('../jobs/submit-packed.ts'),
    import('#sdk/client/run-flags/job-of-flags.ts'),
    import('#sdk/client/run-flags/units.ts'),
    import('#sdk/client/server-room.ts'),
  ]);
  const usage = `give the name and the options, then --, then the command: ${EXAMPLE}`;
  const command = commandOf(operands, typed, options, usage);
  const problem =
    operands.length > 0 && command.length > operands.length ? 'it is missing' : ModelName.safeParse(name).error?.issues[0]?.message;
  if (problem !== undefined) throw new GridError('BAD_REQUEST', `the model’s name is invalid: ${problem}`, { fix: usage });
  const port = parseWhole(options.port, '--port', 1, 65_535);
  const startSeconds = options.startTimeout === undefined ? undefined : parseSeconds(options.startTimeout, '--start-timeout', 1);
  const idleSeconds = options.idleTimeout === undefined ? undefined : parseSeconds(options.idleTimeout, '--idle-timeout', 1);
  const client = clientOf(options);
  // Weights take long to upload.
  if ((await client.whoami()).role !== 'admin')
    throw new GridError('FORBIDDEN', 'this needs an admin key', { fix: 'ask an administrator of the grid' });
  try {
    const [packed] = await packCommand(jobOfFlags(command, options).job, options, { isUnfollowed: true });
    await showUpload(client, [packed]).finally(() => packed.close());
    const { spec } = packed;
    const timeoutSeconds = options.time === undefined ? undefined : spec.limits.timeoutSeconds;
    const ofTenant = { ...spec, tenant: options.tenant };
    const model = await client.serveModel(name, {
      spec: ofTenant,
      port,
      startSeconds,
      idleSeconds,
      timeoutSeconds,
      serverModel: options.model,
    });
    for (const warning of diskWarnings(spec, await client.devices())) note(`warning: ${warning}`);
    printResult(options, model, () =>
      print(`${name} is registered; a request starts its server, and so does \`${CLI} models load ${name}\``),
    );
  } catch (error) {
    throw namingFlags(error);
  }
}

export function failureText({ reason, log }: ServerFailure): string {
  return [
    onOneLine(reason),
    ...log
      .split('\n')
      .filter(Boolean)
      .map((line) => `  | ${onOneLine(line)}`),
  ].join('\n');
}

export function failureFix(name: string, { job, retryAt }: ServerFailure): string {
  const log = job === null ? '' : `\`${CLI} logs -f ${job}\` shows its log; `;
  const retry = retryAt > Date.now() ? `try again with \`${CLI} models load ${name}\`` : 'let the next request start it again';
  return `${log}correct it with \`${CLI} models serve\`, or ${retry}`;
}

export function printServer({ name, server, differentServers, fixedName }: ModelReport): void {
  const { jobs = [], failure } = server ?? {};
  for (const { id, state, reason } of jobs)
    print(`${name} is ${state} as job ${id}${reason === undefined ? '' : `: ${onOneLine(reason)}`}`);
  if (differentServers !== undefined) {
    const { weights, contextSizes } = differentServers;
    const what = weights
      ? 'different weights, so requests are refused'
      : `different contexts (${contextSizes.join(', ')}), and any may answer`;
    const advice = weights ? '' : ', or give each the same context';
    print(`warning: the servers of ${name} have ${what}. Give different models their own names, as with --alias${advice}`);
  }
  if (fixedName !== undefined)
    print(
      `warning: ${name} means more than one model, so requests for it are refused.\n  fix: give the models different names on their machines. A model without settings also answers to ${fixedName}. If it has replaced the other, run \`${CLI} models rm ${name}\``,
    );
  if (failure !== undefined) print(`the server of ${name} failed: ${failureText(failure)}\n  fix: ${failureFix(name, failure)}`);
}
