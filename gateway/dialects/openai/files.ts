import type { FileHandle } from 'node:fs/promises';
import type { Readable } from 'node:stream';

import type { FastifyInstance, FastifyRequest } from 'fastify';

import { uploadOwners } from '#actors/services/ownership/claim-objects.ts';
import { keepStream } from '#actors/services/storage/want-object.ts';
import { admitBytes, releaseBytes } from '#actors/services/storage/admit-bytes.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { personName } from '#contract/api/person.ts';
import { FILE_LIMIT } from '#contract/inference/batch-limits.ts';
import { mayUse } from '#gateway/access/permissions.ts';
import { bodyTooLarge } from '#gateway/http/limits.ts';
import { refreshKey } from '#gateway/http/recheck-key.ts';
import { authenticate, bearerOf } from '#gateway/http/requests.ts';
import { createRouter } from '#gateway/http/router.ts';
import { ignoredHeader } from '#gateway/inference/ignored-header.ts';
import type { InferenceContext } from '#gateway/inference/intake.ts';
import { GridError } from '#runtime/errors.ts';
import { diskFullError } from '#runtime/os/disk-space.ts';
import { openScratchFile } from '#runtime/os/scratch-file.ts';
import type { BatchRow, FileRow } from '#store/rows.ts';

import { PURPOSES } from '../declarations.ts';
import { chunksOf, readText, streamMultipart } from './multipart.ts';
import { ignoredParts } from './request-body.ts';

/** `/v1/files`: the inputs and outputs of batches. A file is a name for an object in the store. */

const MAX_PURPOSE_BYTES = 100;

export interface FileObject {
  readonly id: string;
  readonly object: 'file';
  readonly bytes: number;
  readonly created_at: number;
  readonly filename: string;
  readonly purpose: string;
  readonly status: 'processed';
}

function fileObject({ id, size, createdAt, filename, purpose }: FileRow): FileObject {
  return { id, object: 'file', bytes: size, created_at: Math.floor(createdAt / 1_000), filename, purpose, status: 'processed' };
}

/** Stores bytes as a file of a tenant. `read` is called twice. */
export async function saveFile(
  { args }: InferenceContext,
  {
    read,
    ...about
  }: Pick<BatchRow, 'tenant' | 'apiKey' | 'owner'> &
    Pick<FileRow, 'purpose' | 'filename'> & { readonly read: () => AsyncIterable<Uint8Array> },
): Promise<FileRow> {
  const createdAt = args.host.clock.wall();
  const { sha256, size } = await keepStream(args.services, read, createdAt);
  await args.services.store.grantObjects(uploadOwners({ tenant: about.tenant, person: about.owner }), [{ sha256, size }], createdAt);
  const file = { id: `file-${args.randomId()}`, ...about, sha256, size, createdAt };
  await args.services.store.saveFile(file);
  return file;
}

/** @throws GridError NOT_FOUND, also for a file that this key may not use */
export async function findFile({ args }: InferenceContext, id: string, by: Principal): Promise<FileRow> {
  const file = await args.services.store.findFile(id);
  if (file === null || !mayUse(by, file)) throw new GridError('NOT_FOUND', `No such File object: ${id}`, { path: 'id' });
  return file;
}

/** @throws GridError OBJECT_MISSING */
export async function openFile({ args }: InferenceContext, { id, sha256 }: Pick<FileRow, 'id' | 'sha256'>): Promise<Readable> {
  const opened = await args.services.objects.open(sha256);
  if (opened === null) throw new GridError('OBJECT_MISSING', `The content of ${id} is missing.`);
  return opened.stream;
}

/** Writes the form's file to `scratch`, because a quota needs the hash of an object before it is stored. */
async function receiveForm({ args }: InferenceContext, { raw, headers }: FastifyRequest, scratch: FileHandle) {
  const form = { filename: undefined as string | undefined, purpose: '', others: [] as string[] };
  const contentType = headers['content-type'] ?? '';
  if (!/^multipart\/form-data/i.test(contentType)) return form;
  if (Number(headers['content-length']) > FILE_LIMIT) throw bodyTooLarge(FILE_LIMIT);
  const chunks = chunksOf(raw);
  let size = 0;
  try {
    for await (const { name, filename = 'file', body } of streamMultipart(chunks, contentType)) {
      const isFile = name === 'file' && form.filename === undefined;
      if (isFile) form.filename = filename;
      if (name === 'purpose') form.purpose = (await readText(body, MAX_PURPOSE_BYTES)) ?? refusePurpose();
      else if (name !== 'file') form.others.push(name);
      for await (const chunk of body) {
        if ((size += chunk.length) > FILE_LIMIT) throw bodyTooLarge(FILE_LIMIT);
        if ((await args.services.objects.hasRoom?.(chunk.length)) === false) throw diskFullError('the coordinator’s data folder', null);
        if (isFile) await scratch.appendFile(chunk);
      }
    }
  } finally {
    await chunks.return(undefined);
    // Most clients read a refusal only after they have sent the whole file.
    raw.resume();
  }
  return form;
}

function refusePurpose(): never {
  throw new GridError('BAD_REQUEST', `Invalid value for 'purpose': supported: ${PURPOSES.join(', ')}.`, { path: 'purpose' });
}

export function fileRoutes(app: FastifyInstance, context: InferenceContext): void {
  const { services } = context.args;

  void app.register(async (scope) => {
    const serve = createRouter(scope, context.args);
    // The route is not declared as streamed, so the limit of large bodies in progress bounds its scratch files.
    scope.addContentTypeParser('multipart/form-data', (_request, _payload, done) => done(null));

    serve(
      'POST /v1/files',
      async ({ by, request, reply }) => {
        await using scratch = await openScratchFile(context.args.scratchFolder);
        const { filename, purpose, others } = await receiveForm(context, request, scratch);
        // The key may have been revoked during the upload.
        await refreshKey(context.args.tenants, bearerOf(request));
        await authenticate(context.args.tenants, bearerOf(request));
        if (filename === undefined) throw new GridError('BAD_REQUEST', "Missing required parameter: 'file'.", { path: 'file' });
        void reply.headers(ignoredHeader(ignoredParts(others)));
        if (!PURPOSES.some((known) => known === purpose)) refusePurpose();
        const { tenant, keyId: apiKey } = by;
        const read = (): AsyncIterable<Uint8Array> => scratch.createReadStream({ start: 0, autoClose: false });
        const ref = await services.objects.refOf(read());
        const at = context.args.host.clock.wall();
        await admitBytes(services, tenant, ref, at);
        try {
          return fileObject(await saveFile(context, { tenant, apiKey, owner: personName(by.name), purpose, filename, read }));
        } finally {
          await releaseBytes(services, tenant, ref.sha256, at);
        }
      },
      { bodyLimit: FILE_LIMIT },
    );

    serve('GET /v1/files', async ({ query: { limit, after, order, purpose }, by }) => {
      const newest = (await services.store.listFiles(by.tenant)).filter(
        (file) => mayUse(by, file) && (purpose === undefined || file.purpose === purpose),
      );
      const files = order === 'desc' ? newest : newest.toReversed();
      // A client that deletes files while paging passes a cursor that no longer exists; the list then starts from the beginning.
      const begin = after === undefined ? 0 : files.findIndex(({ id }) => id === after) + 1;
      const shown = files.slice(begin, begin + limit);
      return {
        object: 'list',
        data: shown.map(fileObject),
        has_more: begin + limit < files.length,
        first_id: shown[0]?.id ?? null,
        last_id: shown.at(-1)?.id ?? null,
      };
    });

    serve('GET /v1/files/:id', async ({ params, by }) => fileObject(await findFile(context, params.id, by)));

    serve('GET /v1/files/:id/content', async ({ params, by, reply }) => {
      const file = await findFile(context, params.id, by);
      return reply
        .type('application/octet-stream')
        .header('content-length', file.size)
        .send(await openFile(context, file));
    });

    serve('DELETE /v1/files/:id', async ({ params, by }) => {
      const { id } = await findFile(context, params.id, by);
      // The object is not deleted, because other files and jobs may refer to it.
      return { id, object: 'file', deleted: await services.store.deleteFile(id) };
    });
  });
}
