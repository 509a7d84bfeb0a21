import { CLI } from '#bin/terminal/cli-name.ts';
import { onOneLine, print, printJson } from '#bin/terminal/print.ts';
import type { KeyWork } from '#contract/api/access.ts';
import { jobStatus } from '#contract/api/job-status.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { findKey } from '#sdk/client/find-one.ts';

import { clientOf, type GridOptions } from '../settings.ts';

/** `keys revoke`. */
export async function revokeKey(given: string, options: GridOptions & { readonly all?: true }): Promise<void> {
  const client = clientOf(options);
  const named = options.all ? (await client.keys()).filter((k) => k.name === given) : [];
  const issuers = new Set(options.all ? (await client.tokens()).map((token) => token.issuedBy) : []);
  // Running jobs call models through an expired key until it is revoked, and the tokens of a session outlast its sign-out.
  const due = named.filter((k) => k.revokedAt === null || issuers.has(k.id));
  // Revoke the newest first: revoking a login also revokes the keys that it created, and a key cannot be revoked twice.
  const ids = due.toSorted((a, b) => b.createdAt - a.createdAt).map((k) => k.id);
  const answers: { readonly id: string; readonly work: KeyWork }[] = [];
  for (const id of ids.length > 0 ? ids : [await findKey(client, given)]) {
    answers.push(await client.revokeKey(id));
    if (!options.json) print(`revoked ${id}`);
  }
  if (options.json) return printJson(options.all ? answers : answers[0]);
  // `work` lists the key's tokens, schedules, deployments and jobs.
  for (const line of new Set(answers.flatMap(({ id, work }) => workLines(work, id)))) print(onOneLine(line));
}

function workLines({ tokens, schedules, deployments, servers = [], jobs, hasMoreJobs }: KeyWork, key: string): string[] {
  return [
    ...tokens.map(({ id, name }) => `revoked its enrolment token ${id} (${name})`),
    ...schedules.map(({ name, tenant }) => `the schedule ${name} of ${tenant} starts no more runs until someone replaces it`),
    ...deployments.map(({ name, tenant }) => `the deployment ${name} of ${tenant} continues`),
    ...servers.map((name) => `the server of the model ${name} continues`),
    ...jobs.map((job) => `the job ${job.name} (${shortId(job.id)}, ${jobStatus(job)}) continues`),
    ...(jobs.length === 0 ? [] : [`to cancel: ${CLI} cancel ${jobs.map(({ id }) => shortId(id)).join(' ')}`]),
    ...(jobs.length + schedules.length + deployments.length === 0 ? [] : [`to keep this work: ${CLI} keys hand-over NAME --to COLLEAGUE`]),
    ...(hasMoreJobs
      ? [
          `this list is cut after the newest ${jobs.length} jobs, and older ones continue too; once these have ended, GET /api/keys/${key}/work lists the next`,
        ]
      : []),
  ];
}
