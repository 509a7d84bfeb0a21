import { setTimeout as sleep } from 'node:timers/promises';

import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { printDeployment, printDeployments, printEntities, printEntity } from '#bin/terminal/deployment-lines.ts';
import { EXIT, note, print, printError, printJson, withoutControls } from '#bin/terminal/print.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { retrying } from '#sdk/client/follow.ts';
import { parseSeconds, parseWhole } from '#sdk/client/run-flags/units.ts';
import { deploymentHandle } from '#sdk/deployments/deployment-handle.ts';
import type { Deployment } from '#sdk/deployments/deployments.ts';

import { printDeployed } from './deploy-command.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

type Options<More = unknown> = GridOptions & { readonly tenant?: string } & More;

const FOLLOW_MS = 500;

const handleOf = (name: string, options: Options): Deployment =>
  deploymentHandle(clientOf(options), { name, tenant: options.tenant }, note);

function payloadOf(text: string | undefined): unknown {
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch (error) {
    const fix = `text needs its double quotes inside the shell’s, as in '"hello"' or '{"amount": 5}'`;
    throw new GridError('BAD_REQUEST', `the payload is not JSON: ${messageOf(error)}`, { fix });
  }
}

async function call(operands: readonly string[], options: Options<{ idempotencyKey?: string; timeout: string }>): Promise<void> {
  const [name = '', kind = '', id = '', message = '', payload] = operands;
  const { idempotencyKey } = options;
  const given = {
    timeoutMs: 1_000 * parseSeconds(options.timeout, '--timeout', 14),
    ...(idempotencyKey !== undefined && { idempotencyKey }),
  };
  const value = payloadOf(payload);
  // The call would wait for a grid that is not there.
  await clientOf(options).whoami();
  try {
    const reply = await handleOf(name, options).call(kind, id, message, value, given);
    if (options.json) printJson({ reply: reply ?? null });
    else if (typeof reply === 'string') process.stdout.write(`${withoutControls(reply)}\n`);
    else if (reply !== undefined) printJson(reply);
  } catch (error) {
    if (!Refusal.is(error) || error instanceof GridError) throw error;
    printError(new Refusal(error.code, `${error.message} (${error.code})`, error.fix === undefined ? {} : { fix: error.fix }));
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

export function deploymentCommands(program: Command): void {
  const group = program.command('deployments').description('list, call, inspect and delete deployments of entities');
  const add = (usage: string, description: string, isDefault = false): Command =>
    withGrid(group.command(usage, { isDefault }).description(description).option('--tenant <name>', 'with an admin key: of this tenant'));
  const done = (options: Options, json: object, text: string): void => (options.json ? printJson(json) : print(text));

  add('list', 'list the deployments', true).action(async (options: Options) => {
    const list = await clientOf(options).deployments(options.tenant);
    if (options.json) printJson(list);
    else if (list.length === 0) print(`no deployments; create one with \`${CLI} deploy MODULE --name NAME\``);
    else printDeployments(list);
  });

  add('show <name>', 'show its versions, its workers and the messages that were set aside').action(
    async (name: string, options: Options) => {
      const deployment = handleOf(name, options);
      const [detail, setAsideMessages] = await Promise.all([deployment.status(), deployment.setAside()]);
      if (options.json) printJson({ ...detail, setAsideMessages });
      else printDeployment(detail, setAsideMessages);
    },
  );

  const calling = add('call <name> <kind> <id> <message> [json]', 'send a message to an entity, and print its reply')
    .option('--idempotency-key <key>', 'calls with the same key take effect once')
    .option('--timeout <duration>', 'how long to wait for the reply', '60s')
    .action(() => call(calling.args, calling.opts()));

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

  for (const [action, about, result] of [
    ['retry', 'queue a message that was set aside again', 'queued again'],
    ['discard', 'delete a message that was set aside', 'discarded'],
  ] as const) {
    add(`${action} <name> <number>`, about).action(async (name: string, given: string, options: Options) => {
      const number = parseWhole(given, 'number', 1, Number.MAX_SAFE_INTEGER);
      await handleOf(name, options)[action](number);
      done(options, { name, number }, `message ${number} was ${result}`);
    });
  }

  add('delete <name>', 'delete a deployment with the state of all its entities').action(async (name: string, options: Options) => {
    await handleOf(name, options).delete();
    done(options, { name, deleted: true }, `deleted ${name}`);
  });

  add('delete-entity <name> <kind> <id>', 'delete the state, messages and timers of one entity').action(
    async (name: string, kind: string, id: string, options: Options) => {
      await handleOf(name, options).deleteEntity(kind, id);
      done(options, { name, kind, id, deleted: true }, `deleted ${kind}/${id}`);
    },
  );
}
