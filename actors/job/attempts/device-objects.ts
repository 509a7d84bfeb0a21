import { promisify } from 'node:util';
import { gzip } from 'node:zlib';

import { keepBytes } from '#actors/services/storage/want-object.ts';
import { listsOf } from '#actors/services/chunks/chunk-lists.ts';
import { checkParts } from '#actors/services/ownership/check-parts.ts';
import { readerOf } from '#actors/services/ownership/reader.ts';
import type { PartList } from '#contract/agent/part-list.ts';
import { CHUNKED_ABOVE_BYTES } from '#contract/data/uploads.ts';
import type { Bundle, BundlePart } from '#contract/jobs/process-fields.ts';
import type { Body, ObjectRef } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { listOfOneChunk } from '#runtime/chunks/chunk-list.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { JobRow } from '#store/rows.ts';

import type { JobServices } from '../job.store.ts';
import { addressedBody, type CommandTools, createExpiringCache } from './attempt-spec.ts';
import { withGrant } from './chunk-lists.ts';
import { restrictUrls } from './restrict-urls.ts';

/** Each pair of a device and a bundle has its own list. */
const MAX_CACHED_LISTS = 65_536;

type DeviceAddresser = Pick<CommandTools, 'addressParts'>;

/** Tells a device where to get a tree's parts. `services.objects` signs the URLs. */
export function createDeviceAddresser(services: JobServices, clock: Clock, job: () => JobRow): DeviceAddresser {
  const { objects } = services;
  const cachedList = createExpiringCache<PartList>(() => clock.now());
  const cachedBody = createExpiringCache<Body>(() => clock.now(), undefined, MAX_CACHED_LISTS);

  async function listOf(object: ObjectRef, parts: readonly BundlePart[]): Promise<PartList> {
    // An agent finds a cached tree by its name alone, so no command may have a name whose parts the tenant does not own.
    checkParts(job().spec);
    const large = parts.flatMap(({ sha256, size }) => (size > CHUNKED_ABOVE_BYTES ? sha256 : []));
    const stored = await listsOf(services, job().tenant, large);
    const list: PartList = { parts: [], chunkLists: [] };
    for (const { folder, ...part } of parts) {
      list.parts.push({ ...(await addressedBody(part, objects)), folder });
      const found = stored.get(part.sha256);
      const chunks = part.size > CHUNKED_ABOVE_BYTES ? found && (await addressedBody(found, objects)) : refOfOneChunk(part);
      if (chunks === undefined) continue;
      const listed = { object: part.sha256, list: chunks };
      list.chunkLists.push(object.size > CHUNKED_ABOVE_BYTES ? withGrant(services, job().id, listed) : listed);
    }
    return list;
  }

  async function storeList({ object, parts = [] }: Bundle, device: string): Promise<Body> {
    const list = restrictUrls(await cachedList(object.sha256, () => listOf(object, parts)), readerOf(device, job().id));
    return addressedBody(await keepBytes(services, await promisify(gzip)(JSON.stringify(list)), clock.wall()), objects);
  }

  return {
    async addressParts(bundle, device) {
      return { body: bundle.object, partList: await cachedBody(`${bundle.object.sha256} ${device}`, () => storeList(bundle, device)) };
    },
  };
}

/** The agent derives this list from the part's hash, so it has no URL. */
function refOfOneChunk(part: ObjectRef): ObjectRef {
  const { bytes } = listOfOneChunk(part);
  return { sha256: sha256Hex(bytes), size: bytes.length };
}
