import type { IncomingMessage, ServerResponse } from 'node:http';
import path from 'node:path';

import { OBJECT_LIMIT } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { openDiskObjects } from '#runtime/objects/disk-objects.ts';
import type { MayRead } from '#runtime/objects/object-handler.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import { withRelay } from '#runtime/objects/relayed-objects.ts';
import { withRevocableReads } from '#runtime/objects/revocable-reads.ts';
import type { S3Settings } from '#runtime/objects/s3-settings.ts';
import { createUrlSigner } from '#runtime/objects/signed-url.ts';
import { withVerifiedReads } from '#runtime/objects/verified-reads.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { Store } from '#store/store.ts';

export interface ObjectsChoice {
  /** Null: files below the data folder, served by this coordinator. Several coordinators need one S3. */
  readonly s3: S3Settings | null;
  readonly dataFolder: string;
  readonly store: Pick<Store, 'clusterSecret'>;
  readonly clock: Clock;
  readonly log: Log;
}

export interface OpenedObjects {
  readonly objects: Objects;
  /** Serves `/objects/...`: all URLs of the disk store and of a relayed S3, and otherwise those whose permission the coordinator checks at each read. */
  readonly serve: (request: IncomingMessage, response: ServerResponse, mayRead: MayRead) => Promise<void>;
  readonly close: () => void;
}

/** Opens the grid's object store. @throws GridError if S3 is not usable with its settings */
export async function openObjects({ s3, dataFolder, store, clock, log }: ObjectsChoice): Promise<OpenedObjects> {
  // URLs are relative, because each client and agent knows its own address for this coordinator.
  const signing = { secret: await store.clusterSecret(), baseUrl: () => '', clock };
  const onDefect = (error: unknown): void => log.error({ error }, 'object store');
  if (s3 !== null) {
    const { openS3Objects } = await import('#runtime/objects/s3-objects.ts');
    const bucket = await openS3Objects({ settings: s3, clock, maxSize: OBJECT_LIMIT });
    const { objects, handle } = (s3.isRelayed ? withRelay : withRevocableReads)(bucket, createUrlSigner(signing), onDefect);
    return { objects: withVerifiedReads(objects, log), serve: handle, close: () => bucket.close() };
  }
  const objects = await openDiskObjects({ folder: path.join(dataFolder, 'objects'), maxSize: OBJECT_LIMIT, ...signing, onDefect });
  // Signed URLs return the bytes as stored, like those of S3. Only agents get them, and agents check the hash and report damage.
  return {
    objects: withVerifiedReads(objects, log),
    serve: (request, response, mayRead) => objects.handle(request, response, mayRead),
    close: () => undefined,
  };
}
