import type { UploadGrant } from '#actors/services/chunks/upload-token.ts';
import { claimObjects } from '#actors/services/ownership/claim-objects.ts';
import { MIB } from '#contract/primitives.ts';
import { ChunkError, ChunkList, maxListBytes } from '#runtime/chunks/chunk-list.ts';
import type { UploadState } from '#runtime/chunks/upload-chunks.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { ownersOf, receiveObject, type Uploader } from './receive-object.ts';
import { type SentPart, UploadSession } from './chunked-upload.ts';

/** The chunked uploads in progress on this coordinator. They are in memory: after a restart, a new session continues each. */

export const MAX_UPLOADS_PER_OWNER = 32;
export const MAX_UPLOADS = 128;
/** An upload counts against those limits as one share for every 16 MiB that its chunk list may take in memory. */
const LIST_BYTES_PER_SHARE = 16 * MIB;

interface Upload {
  readonly owner: string;
  readonly sha256: string;
  readonly shares: number;
  /** Absent while the upload's chunk list is being received. */
  session?: UploadSession;
}

export class UploadSessions {
  readonly #args: Pick<GatewayArgs, 'services' | 'host' | 'randomId' | 'cluster'>;
  readonly #uploads = new Map<string, Upload>();

  constructor(args: Pick<GatewayArgs, 'services' | 'host' | 'randomId' | 'cluster'>) {
    this.#args = args;
  }

  /** @throws GridError BUSY; BAD_REQUEST if the list is not one of the object */
  async start(grant: UploadGrant, readList: () => Promise<Uint8Array>): Promise<UploadState> {
    const { services, host, cluster, randomId } = this.#args;
    const { sha256, size } = grant.object;
    const owner = ownersOf(grant).listOwner;
    for (const [id, other] of this.#uploadsOf(owner, sha256)) if (other.session?.isAbandoned === true) await this.#remove(id);
    const id = `${cluster?.id ?? ''}.${randomId()}`;
    const upload = this.#admit(id, { owner, sha256, shares: Math.ceil(maxListBytes(size) / LIST_BYTES_PER_SHARE) });
    try {
      const list = new ChunkList(await readList(), size);
      if (await this.#isStored(grant)) return { state: 'stored' };
      const write = (uploader: Uploader): Promise<void> => receiveObject(services, host.clock, grant, list, uploader);
      upload.session = new UploadSession(id, host, write, () => void this.#remove(id));
    } catch (error) {
      throw error instanceof ChunkError ? new GridError('BAD_REQUEST', error.message, { path: 'body', cause: error }) : error;
    } finally {
      if (upload.session === undefined) this.#uploads.delete(id);
    }
    return this.answer(grant, id);
  }

  /** @throws the error that has ended the session, once */
  async answer(grant: UploadGrant, id: string, part?: SentPart): Promise<UploadState> {
    const owner = ownersOf(grant).listOwner;
    const { sha256 } = grant.object;
    const upload = this.#uploads.get(id);
    const session = upload?.owner === owner && upload.sha256 === sha256 ? upload.session : undefined;
    if (session === undefined) {
      await part?.body.forEach(() => {}).catch(() => {});
      return { state: (await this.#isStored(grant)) ? 'stored' : 'unknown' };
    }
    try {
      const state = await session.answer(part);
      // The other uploaders of these bytes, such as the devices of a quorum, are done too.
      if (state.state === 'stored')
        for (const [other, { session: its }] of this.#uploadsOf(owner, sha256)) if (its) void this.#remove(other);
      return state;
    } catch (error) {
      await this.#remove(id);
      if (await this.#isStored(grant)) return { state: 'stored' };
      throw error;
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#uploads.keys()].map((id) => this.#remove(id)));
  }

  #uploadsOf(owner: string, sha256: string): [string, Upload][] {
    return [...this.#uploads].filter(([, upload]) => upload.owner === owner && upload.sha256 === sha256);
  }

  #admit(id: string, upload: Upload): Upload {
    let own = upload.shares;
    let all = upload.shares;
    for (const { owner, shares, session } of this.#uploads.values()) {
      if (session?.isOver === true) continue;
      all += shares;
      if (owner === upload.owner) own += shares;
    }
    if (own > MAX_UPLOADS_PER_OWNER || all > MAX_UPLOADS)
      throw new GridError('BUSY', 'too many large uploads are in progress', { fix: 'try again in a few seconds' });
    this.#uploads.set(id, upload);
    return upload;
  }

  async #remove(id: string): Promise<void> {
    await this.#uploads.get(id)?.session?.stop();
    this.#uploads.delete(id);
  }

  async #isStored(grant: UploadGrant): Promise<boolean> {
    const { services, host } = this.#args;
    const owned = await claimObjects(services, { tenant: ownersOf(grant).owner }, [grant.object], host.clock.wall());
    return owned.get(grant.object.sha256)?.size === grant.object.size;
  }
}
