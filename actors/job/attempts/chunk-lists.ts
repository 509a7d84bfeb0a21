import { listsOf } from '#actors/services/chunks/chunk-lists.ts';
import type { Services } from '#actors/services.ts';
import { type AttemptSpec, objectsOfAttempt } from '#contract/agent/agent-link.ts';
import { grantBytes, type ListedObject, MAX_LISTED_OBJECTS } from '#contract/agent/peer-link.ts';
import { CHUNKED_ABOVE_BYTES } from '#contract/data/uploads.ts';
import type { Body } from '#contract/primitives.ts';
import type { JobRow } from '#store/rows.ts';

import { addressedBody, type CommandTools } from './attempt-spec.ts';

/** Adds the chunk lists of the command's largest objects. Only those that all shards need get a signed grant to read from peers. */
export async function withChunkLists(
  services: Services<'chunkListsOf'>,
  { id, tenant, spec }: JobRow,
  command: AttemptSpec,
  tools: CommandTools,
): Promise<AttemptSpec> {
  const { shared, own } = objectsOfAttempt(command);
  // A byte range of a larger object has no chunk list, and a bundle with parts has no URL.
  const large = [...shared, ...own].filter(
    ({ size, get }) => size > CHUNKED_ABOVE_BYTES && get !== undefined && get.headers['range'] === undefined,
  );
  if (large.length === 0) return command;

  async function listedOf(body: Body): Promise<ListedObject | null> {
    const found = (await services.retrying(() => listsOf(services, tenant, [body.sha256]))).get(body.sha256);
    if (found === undefined) return null;
    const listed = { object: body.sha256, list: await addressedBody(found, tools.objects) };
    if (own.includes(body) && body.sha256 !== spec.stdin?.sha256) return listed;
    return withGrant(services, id, listed);
  }

  const chosen = large.sort((a, b) => b.size - a.size).slice(0, MAX_LISTED_OBJECTS);
  const lists = (await Promise.all(chosen.map((body) => tools.lists(body.sha256, () => listedOf(body))))).filter((one) => one !== null);
  return lists.length === 0 ? command : { ...command, chunkLists: lists };
}

export function withGrant({ key }: Pick<Services, 'key'>, job: string, listed: ListedObject): ListedObject {
  return { ...listed, grant: Buffer.from(key.sign(grantBytes(job, listed.object, listed.list.sha256))).toString('hex') };
}
