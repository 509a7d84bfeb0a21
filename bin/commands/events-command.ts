import type { Command } from 'commander';

import { note, print, printJson, printTable } from '#bin/terminal/print.ts';
import type { AuditEvent } from '#contract/api/access.ts';
import { detailsText } from '#contract/api/audit-details.ts';
import { parseSeconds } from '#sdk/client/run-flags/units.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from './settings.ts';

const PAGE = 1_000;

interface EventsOptions extends GridOptions {
  readonly tenant?: string;
  readonly of?: string;
  readonly target?: string;
  readonly action?: string;
  readonly failed?: true;
  readonly since?: string;
  readonly before?: string;
  readonly limit: string;
}

export function eventsCommand(program: Command): void {
  withGrid(program.command('events').description('show the audit log: who changed what, newest first'))
    .option('--tenant <name>', 'show only this tenant (admins see all by default)')
    .option('--of <key>', 'show only requests made with the key of this id')
    .option('--target <id>', 'show only requests about this job, key, device, model or token')
    .option('--action <text>', 'show only actions that contain this text, such as revoke')
    .option('--failed', 'show only requests that were refused or failed')
    .option('--since <duration>', 'show only the last 30m, 12h or 7d')
    .option('--before <id>', 'show only events older than the one with this id')
    .option('--limit <n>', 'the number of events to show', '100')
    .action(async (options: EventsOptions) => {
      const limit = parseWhole(options.limit, '--limit', 1, 100_000);
      const events = await readEvents(options, limit);
      if (options.json) return printJson(events);
      if (events.length === 0) return print('no events');
      printTable(
        ['ID', 'TIME', 'TENANT', 'ACTOR', 'ACTION', 'TARGET', 'STATUS', 'ADDRESS', 'DETAILS'],
        events.map((event) => {
          const { id, at, tenant, actor, action, target, status, address } = event;
          return [id, `${new Date(at).toISOString().slice(0, 19)}Z`, tenant, actor, action, target, status, address, detailsText(event)];
        }),
      );
      if (events.length === limit) note(`for older events, add --before ${events.at(-1)?.id}`);
    });
}

async function readEvents(options: EventsOptions, limit: number): Promise<AuditEvent[]> {
  const { tenant, of: key, target, action, failed, since } = options;
  const from = since === undefined ? undefined : Date.now() - parseSeconds(since, '--since', 3_650) * 1_000;
  let before = options.before === undefined ? undefined : parseWhole(options.before, '--before', 1, Number.MAX_SAFE_INTEGER);
  const client = clientOf(options);
  const events: AuditEvent[] = [];
  for (;;) {
    const page = await client.events({ tenant, key, target, action, failed, from, before, limit: Math.min(PAGE, limit - events.length) });
    events.push(...page);
    if (page.length < PAGE || events.length >= limit) return events;
    before = page.at(-1)?.id;
  }
}
