import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { note, print, printColumns, printResult } from '#bin/terminal/print.ts';
import { type ResourceSummary, usedByOthers } from '#contract/api/job-limits.ts';
import { MAX_RESOURCE_COUNT } from '#contract/jobs/requirements.ts';
import { parseWhole } from '#sdk/client/run-flags/units.ts';

import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

function printResources(list: readonly ResourceSummary[]): void {
  if (list.length === 0) return print(`no counted resources; an admin creates one with \`${CLI} resources set NAME COUNT\``);
  printColumns(list, { RESOURCE: ({ name }) => name, COUNT: ({ count }) => count, 'IN USE': ({ used }) => used });
  for (const resource of list) {
    for (const { job, name, tenant, submittedBy, used } of resource.holders)
      print(`${used} of ${resource.name}: job ${job.slice(0, 8)} (${name}) of ${submittedBy} in ${tenant}`);
    if (usedByOthers(resource) > 0) print(`${usedByOthers(resource)} of ${resource.name}: other tenants`);
    if (resource.used > resource.count)
      note(`more of ${resource.name} is in use than its count; those shards continue, and no other starts`);
  }
}

export function resourceCommands(program: Command): void {
  const resources = program.command('resources').description('limit the shards of all jobs by counted resources, such as licences');
  withGrid(resources.command('list', { isDefault: true }))
    .description('list the counted resources and the jobs that hold them')
    .action(async (options: GridOptions) => printResult(options, await clientOf(options).resources(), printResources));
  withGrid(resources.command('set <name> <count>'))
    .description('create a counted resource for `run --uses`, or change its count')
    .action(async (name: string, count: string, options: GridOptions) => {
      const resource = await clientOf(options).setResource(name, parseWhole(count, 'the count', 0, MAX_RESOURCE_COUNT));
      printResult(options, resource, () => printResources([resource]));
    });
  withGrid(resources.command('delete <name>'))
    .description('delete a counted resource that no open job uses')
    .action(async (name: string, options: GridOptions) =>
      printResult(options, await clientOf(options).deleteResource(name), `deleted ${name}`),
    );
}
