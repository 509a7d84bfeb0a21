import type { Command } from 'commander';

import { print, printJson, printTable } from '#bin/terminal/print.ts';
import type { ActorDetail, ActorNode, ActorTree } from '#contract/api/actor-summary.ts';
import { roughDuration } from '#contract/data/duration-text.ts';

import { printColumns } from '../../terminal/print.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

function* walk(actor: ActorNode): Generator<ActorNode> {
  yield actor;
  for (const child of actor.children) yield* walk(child);
}

function seconds(ms: number | undefined): string | null {
  return ms === undefined ? null : roughDuration(ms / 1_000);
}

function printTree({ tree, accounting, deadLetters }: ActorTree): void {
  printColumns([...walk(tree)], {
    ACTOR: (a) => a.path,
    PROTOCOL: (a) => a.protocol,
    STATE: (a) => a.state,
    QUEUE: (a) => `${a.mailbox.depth}/${a.mailbox.capacity}`,
    'IN HAND': (a) => a.inHand,
    HANDLED: (a) => a.handled,
    RESTARTS: (a) => a.restarts,
    'AGAIN IN': (a) => seconds(a.restartsInMs),
    'LAST ERROR': (a) => a.lastError ?? null,
  });
  const dead = Object.entries(deadLetters.counts).filter(([, count]) => count > 0);
  const why = dead.length === 0 ? '' : ` (${dead.map(([reason, count]) => `${reason} ${count}`).join(', ')})`;
  print(
    `${accounting.sent} messages sent, ${accounting.handled} handled, ${accounting.queued} queued, ${accounting.deadLettered} dead letters${why}`,
  );
}

function printOne({ report, state, recent }: ActorDetail): void {
  const doing = report.inHand === undefined ? report.state : `${report.state} with '${report.inHand}'`;
  print(`${report.path}: ${doing}, ${report.mailbox.depth} of ${report.mailbox.capacity} messages wait, ${report.restarts} restarts`);
  if (report.lastError !== undefined) print(`last error: ${report.lastError}`);
  if (state !== undefined) print(JSON.stringify(state, null, 2));
  else if (report.state === 'busy') print('its state is available once it has finished the current message');
  if (recent.length === 0) return print('its messages are now recorded for one minute: run this command again to see them');
  printTable(
    ['AT', 'MESSAGE'],
    recent.map(({ at, message }) => [new Date(at).toISOString(), message]),
  );
}

/** Shows operators the actors that run inside a coordinator. */
export function actorsCommand(program: Command): void {
  withGrid(
    program.command('actors').argument('[path]', 'path of one actor').description('list the actors of a coordinator, or show one'),
  ).action(async (path: string | undefined, options: GridOptions) => {
    const client = clientOf(options);
    if (path === undefined) {
      const actors = await client.actors();
      return options.json ? printJson(actors) : printTree(actors);
    }
    const one = await client.examineActor(path);
    return options.json ? printJson(one) : printOne(one);
  });
}
