import type { Command } from 'commander';

import { note, print, printJson, printTable, timeText } from '#bin/terminal/print.ts';
import type { AuditEvent } from '#contract/api/access.ts';
import { ACT_KINDS, actText, type AuditAct } from '#contract/api/audit-acts.ts';
import { detailsText } from '#contract/api/audit-details.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { parseSeconds } from '#sdk/client/run-flags/units.ts';

import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';

const PAGE_SIZE = 1_000;

interface EventsOptions extends GridOptions {
  readonly tenant?: string;
  readonly of?: string;
  readonly target?: string;
  readonly action?: string;
  readonly find?: string;
  readonly kind?: string;
  readonly requests?: true;
  readonly failed?: true;
  readonly since?: string;
  readonly before?: string;
  readonly limit: string;
}

export function eventsCommand(program: Command): void {
  withGrid(program.command('events').description('show the audit log: who changed what, newest first'))
    .option('--find <words>', 'show only acts that contain all these words, such as the names of a user and a device')
    .option('--kind <kind>', `show only acts of one kind: ${ACT_KINDS.join(', ')}`)
    .option('--requests', 'show every request with its route and status, as --json does')
    .option('--tenant <name>', 'show only this tenant (admins and auditors see all by default)')
    .option('--of <key>', 'show only requests made with the key of this id')
    .option('--target <id>', 'show only requests about this job, key, device, model or token')
    .option('--action <text>', 'show only routes that contain this text, such as revoke')
    .option('--failed', 'show only requests that were refused or failed')
    .option('--since <duration>', 'show only the last 30m, 12h or 7d')
    .option('--before <id>', 'show only events older than the one with this id')
    .option('--limit <n>', 'the number of events to show', '100')
    .action(async (options: EventsOptions) => {
      const limit = parseWhole(options.limit, '--limit', 1, 100_000);
      const client = clientOf(options);
      const acts = await readActs(client, options, limit);
      const events = acts.map(({ event }) => event);
      if (options.json) return printJson(events);
      if (events.length === 0) return print('no events');
      if (options.requests) printRequests(events);
      else printActs(acts);
      if (events.length === limit) note(`for older events, add --before ${events.at(-1)?.id}`);
    });
}

function printActs(acts: readonly AuditAct[]): void {
  printTable(
    ['ID', 'TIME', 'TENANT', 'WHO', 'DID', 'DETAILS'],
    acts.map((act) => [act.event.id, timeText(act.event.at), act.event.tenant, act.who, actText(act), act.details]),
  );
}

function printRequests(events: readonly AuditEvent[]): void {
  printTable(
    ['ID', 'TIME', 'TENANT', 'ACTOR', 'ACTION', 'TARGET', 'STATUS', 'ADDRESS', 'DETAILS'],
    events.map((event) => {
      const { id, tenant, actor, action, target, status, address } = event;
      return [id, timeText(event.at), tenant, actor, action, target, status, address, detailsText(event)];
    }),
  );
}

function filterOf({ tenant, of: key, target, action, failed, since, before }: EventsOptions) {
  return {
    tenant,
    key,
    target,
    action,
    failed,
    from: since === undefined ? undefined : Date.now() - parseSeconds(since, '--since', 3_650) * 1_000,
    before: before === undefined ? undefined : parseWhole(before, '--before', 1, Number.MAX_SAFE_INTEGER),
  };
}

/** An act is an audit event described in words. Requests that are only steps of a larger act are hidden unless `steps` is set. */
async function readActs(client: GridClient, options: EventsOptions, limit: number): Promise<AuditAct[]> {
  const { action, find, kind } = options;
  // `--action` names a route, so its requests are shown even if they are only steps.
  const filter = { ...filterOf(options), find, kind, steps: options.json ?? options.requests ?? action !== undefined };
  const acts: AuditAct[] = [];
  for (;;) {
    const page = await client.acts({ ...filter, limit: Math.min(PAGE_SIZE, limit - acts.length) });
    acts.push(...page.acts);
    if (page.before === null || acts.length >= limit) return acts;
    filter.before = page.before;
  }
}
