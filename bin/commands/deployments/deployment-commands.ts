import { setTimeout as sleep } from 'node:timers/promises';

import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { limitsText, printDeployment, printDeployments, printEntities, printEntity } from '#bin/terminal/deployment-lines.ts';
import { EXIT, note, print, printError, printJson, withoutControls } from '#bin/terminal/print.ts';
import { mayRead } from '#contract/api/owner-check.ts';
import { INEXACT_NUMBER, inexactNumberInText } from '#contract/deployments/inexact-number.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { retrying } from '#sdk/client/follow.ts';
import { parseMiB, parseSeconds, parseWhole } from '#sdk/client/run-flags/units.ts';
import { deploymentHandle } from '#sdk/deployments/deployment-handle.ts';
import type { Deployment, EntityStream } from '#sdk/deployments/deployments.ts';

import { printResult } from '../../terminal/print.ts';
import { printDeployed } from './deploy-command.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

type Options<More = unknown> = GridOptions & { readonly tenant?: string } & More;

const FOLLOW_MS = 500;
const MAX_STORAGE_MIB = 1024 ** 3;

const handleOf = (name: string, options: Options): Deployment =>
  deploymentHandle(clientOf(options), { name, tenant: options.tenant }, note, true);

const printOutcome = (options: Options, json: object, text: string): void => (options.json ? printJson(json) : print(text));

function payloadOf(text: string | undefined): unknown {
  const inexact = inexactNumberInText(text ?? '');
  if (inexact !== undefined) throw new GridError('BAD_REQUEST', inexact, INEXACT_NUMBER);
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch (error) {
    const fix = `text needs its double quotes inside the shell’s, as in '"hello"' or '{"amount": 5}'`;
    throw new GridError('BAD_REQUEST', `the payload is not JSON: ${messageOf(error)}`, { fix });
  }
}

/** Prints text as it is, and other parts as lines of JSON. The reply is printed only if no part was. */
async function printStream(open: (options: { onRestart: () => void }) => EntityStream): Promise<void> {
  let last: string | undefined;
  const endLine = (): void => void (last === undefined || last.endsWith('\n') || process.stdout.write('\n'));
  const stream = open({
    onRestart() {
      endLine();
      if (last !== undefined) note('the output so far is void: the turn ran again, or the connection lost some of it');
      last = undefined;
    },
  });
  try {
    for await (const part of stream) {
      if (part === '') continue;
      if (typeof part !== 'string') endLine();
      process.stdout.write((last = withoutControls(typeof part === 'string' ? part : `${JSON.stringify(part)}\n`)));
    }
  } finally {
    endLine();
  }
  const reply = await stream.reply;
  if (last !== undefined) return;
  if (typeof reply === 'string') process.stdout.write(`${withoutControls(reply)}\n`);
  else if (reply !== undefined) printJson(reply);
}

async function call(
  operands: readonly string[],
  options: Options<{ idempotencyKey?: string; force?: true; timeout: string }>,
): Promise<void> {
  const [name = '', kind = '', id = '', message = '', payload] = operands;
  const { idempotencyKey, force = false } = options;
  if (force && idempotencyKey === undefined) throw new GridError('BAD_REQUEST', '--force needs the --idempotency-key of a crashed call');
  const given = {
    force,
    timeoutMs: 1_000 * parseSeconds(options.timeout, '--timeout', 14),
    ...(idempotencyKey !== undefined && { idempotencyKey }),
  };
  const value = payloadOf(payload);
  // Fail at once if the grid is unreachable. The call itself would retry until its timeout.
  await clientOf(options).whoami();
  try {
    const deployment = handleOf(name, options);
    if (options.json) printJson({ reply: (await deployment.call(kind, id, message, value, given)) ?? null });
    else await printStream((more) => deployment.stream(kind, id, message, value, { ...given, ...more }));
  } catch (error) {
    if (!Refusal.is(error) || error instanceof GridError) throw error;
    const { code, path, fix, retryAfterMs } = error;
    const wait = retryAfterMs === undefined ? '' : `; retry after ${retryAfterMs} ms`;
    printError(new Refusal(code, `${error.message} (${code}${wait})`, { ...(path && { path }), ...(fix && { fix }) }));
    process.exitCode = EXIT.failed;
  }
}

async function logs(name: string, kind: string | undefined, id: string | undefined, options: Options<{ follow?: true }>): Promise<void> {
  if (options.json && options.follow) throw new GridError('BAD_REQUEST', 'cannot be combined with --json', { path: '--follow' });
  if (kind !== undefined && id === undefined)
    throw new GridError('BAD_REQUEST', 'is missing', { path: 'id', fix: 'name an entity by its kind and id' });
  const entity = kind === undefined || id === undefined ? undefined : { kind, id };
  const deployment = handleOf(name, options);
  let page = await deployment.logs(undefined, entity);
  if (options.json) return printJson(page);
  for (;;) {
    const { entries, next } = page;
    for (const { stream, text } of entries) process[stream].write(withoutControls(text));
    if (!options.follow) return;
    if (entries.length === 0) await sleep(FOLLOW_MS);
    page = await retrying(() => deployment.logs(next, entity));
  }
}

async function retry(name: string, given: string | undefined, options: Options<{ all?: true; force?: true }>): Promise<void> {
  if (options.force && options.all) throw new GridError('BAD_REQUEST', '--force needs the number of one message');
  if ((given === undefined) === (options.all === undefined)) {
    const fix = `\`${CLI} deployments show ${name}\` lists the numbers`;
    throw new GridError('BAD_REQUEST', 'expected either the number of a message or --all', { fix });
  }
  if (given !== undefined) {
    const number = parseWhole(given, 'number', 1, Number.MAX_SAFE_INTEGER);
    await handleOf(name, options).retry(number, options);
    return printOutcome(options, { name, number }, `message ${number} was queued again`);
  }
  const { retried, left } = await handleOf(name, options).retryAll();
  printOutcome(options, { name, retried, left }, `${retried === 1 ? '1 message was' : `${retried} messages were`} queued again`);
  if (left === 0) return;
  note(`${left} found a full mailbox and stayed set aside: run this command again later`);
  process.exitCode = EXIT.failed;
}

async function setLimits(name: string, options: Options<{ entities?: string; storage?: string }>): Promise<void> {
  const limitOf = (text: string | undefined, parse: (text: string) => number) =>
    text === undefined ? text : text === 'none' ? null : parse(text);
  const entities = limitOf(options.entities, (text) => parseWhole(text, '--entities', 0, Number.MAX_SAFE_INTEGER));
  const bytes = limitOf(options.storage, (text) => parseMiB(text, '--storage', MAX_STORAGE_MIB) * 1024 ** 2);
  if (entities === undefined && bytes === undefined) {
    const fix = `\`${CLI} deployments show ${name}\` has the current limits`;
    throw new GridError('BAD_REQUEST', 'expected --entities or --storage', { fix });
  }
  const limits = await handleOf(name, options).setLimits({ entities, bytes });
  printOutcome(options, { name, limits }, `limits of ${name}: ${limitsText(limits)}`);
}

export function deploymentCommands(program: Command): void {
  const group = program.command('deployments').description('list, call, inspect and delete deployments of entities');
  const add = (usage: string, description: string, isDefault = false): Command =>
    withGrid(group.command(usage, { isDefault }).description(description).option('--tenant <name>', 'with an admin key: of this tenant'));

  add('list', 'list the deployments', true).action(async (options: Options) => {
    const list = await clientOf(options).deployments(options.tenant);
    if (options.json) printJson(list);
    else if (list.length === 0) print(`no deployments; create one with \`${CLI} deploy MODULE --name NAME\``);
    else printDeployments(list);
  });

  add('show <name>', 'show its versions, its workers and the messages that were set aside').action(
    async (name: string, options: Options) => {
      const deployment = handleOf(name, options);
      const [detail, caller] = await Promise.all([deployment.status(), clientOf(options).whoami()]);
      const setAsideMessages = mayRead(caller, detail.owner) ? await deployment.setAside() : [];
      printResult(options, { ...detail, setAsideMessages }, () => printDeployment(detail, setAsideMessages));
    },
  );

  const callCommand = add(
    'call <name> <kind> <id> <message> [json]',
    'send a message to an entity, and print its reply, or the parts that it streams',
  )
    .option('--idempotency-key <key>', 'calls with the same key take effect once')
    .option('--force', 'let a crashed call that is repeated with its key differ from its earlier tries')
    .option('--timeout <duration>', 'how long to wait for the reply', '60s')
    .action(() => call(callCommand.args, callCommand.opts()));

  add('entities <name> [kind] [id]', 'list its entities, or show the state, mailbox and timers of one')
    .option('--prefix <text>', 'list only ids that begin with this')
    .option('--limit <n>', 'the most entities to list', '100')
    .action(
      async (name: string, kind: string | undefined, id: string | undefined, options: Options<{ limit: string; prefix?: string }>) => {
        const deployment = handleOf(name, options);
        if (kind !== undefined && id !== undefined) return (options.json ? printJson : printEntity)(await deployment.entity(kind, id));
        const limit = parseWhole(options.limit, '--limit', 1, 1_000_000);
        const all = [];
        for (let isFull = true; isFull && all.length < limit;) {
          const wanted = Math.min(1_000, limit - all.length);
          const page = await deployment.entities({ kind, prefix: options.prefix, after: all.at(-1), limit: wanted });
          all.push(...page);
          isFull = page.length === wanted;
        }
        (options.json ? printJson : printEntities)(all);
        if (all.length === limit) note('there may be more: raise --limit');
      },
    );

  add('logs <name> [kind] [id]', 'print the end of what its entities, or one of them, have printed')
    .option('-f, --follow', 'keep printing')
    .action(logs);

  add('rollback <name> [version]', 'deploy an earlier version again; default: the previous one').action(
    async (name: string, version: string | undefined, options: Options) => {
      const number = version === undefined ? undefined : parseWhole(version, 'version', 1, Number.MAX_SAFE_INTEGER);
      printDeployed(await handleOf(name, options).rollback(number), options);
    },
  );

  add('retry <name> [number]', 'queue a message that was set aside again')
    .option('--all', 'all such messages, in their order')
    .option('--force', 'let its next try differ from the asks and steps of its earlier ones')
    .action(retry);

  add('discard <name> <number>', 'delete a message that was set aside, or a tell that is being retried').action(
    async (name: string, given: string, options: Options) => {
      const number = parseWhole(given, 'number', 1, Number.MAX_SAFE_INTEGER);
      await handleOf(name, options).discard(number);
      printOutcome(options, { name, number }, `message ${number} was discarded`);
    },
  );

  add('limit <name>', 'with an admin key: change how much a deployment may store')
    .option('--entities <n>', 'the most stored entities, or none (a new deployment has 1000000)')
    .option('--storage <size>', 'the most bytes of their states, such as 50G, or none (a new deployment has 10G)')
    .action(setLimits);

  add('delete <name>', 'delete a deployment with the state of all its entities').action(async (name: string, options: Options) => {
    await handleOf(name, options).delete();
    printOutcome(options, { name, deleted: true }, `deleted ${name}`);
  });

  add('delete-entity <name> <kind> <id>', 'delete the state, messages and timers of one entity').action(
    async (name: string, kind: string, id: string, options: Options) => {
      await handleOf(name, options).deleteEntity(kind, id);
      printOutcome(options, { name, kind, id, deleted: true }, `deleted ${kind}/${id}`);
    },
  );
}
