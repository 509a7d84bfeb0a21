import type { Readable } from 'node:stream';

import type { FastifyInstance } from 'fastify';

import { keepBytes, keepStream } from '#actors/services/storage/want-object.ts';
import { admitBytes, releaseBytes } from '#actors/services/storage/admit-bytes.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { personName } from '#contract/api/person.ts';
import { mayUse } from '#gateway/access/permissions.ts';
import { createRouter } from '#gateway/http/router.ts';
import { ignoredHeader } from '#gateway/inference/ignored-header.ts';
import type { InferenceContext } from '#gateway/inference/intake.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { BatchRow, FileRow } from '#store/rows.ts';

import { PURPOSES } from '../declarations.ts';
import { readMultipart } from './multipart.ts';
import { ignoredParts } from './request-body.ts';

/** `/v1/files`: the inputs and outputs of batches. A file is a name for an object in the store. */

/** The upload limit, after OpenAI's limit of 200 MB for batch inputs. */
export const FILE_LIMIT = 200 * 1024 * 1024;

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

/** `read` is for content that is too large for memory, and is called twice. */
type FileContent = { readonly bytes: Uint8Array } | { readonly read: () => AsyncIterable<Uint8Array> };

/** Stores bytes as a file of a tenant. */
export async function saveFile(
  { args }: InferenceContext,
  {
    tenant,
    apiKey,
    owner,
    purpose,
    filename,
    ...content
  }: Pick<BatchRow, 'tenant' | 'apiKey' | 'owner'> & Pick<FileRow, 'purpose' | 'filename'> & FileContent,
): Promise<FileRow> {
  const createdAt = args.host.clock.wall();
  const { sha256, size } = await ('bytes' in content
    ? keepBytes(args.services, content.bytes, createdAt)
    : keepStream(args.services, content.read, createdAt));
  await args.services.store.grantObjects(tenant, [{ sha256, size }], createdAt);
  const file = { id: `file-${args.randomId()}`, tenant, apiKey, owner, purpose, filename, sha256, size, createdAt };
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
export async function openFile({ args }: InferenceContext, { id, sha256 }: FileRow): Promise<Readable> {
  const opened = await args.services.objects.open(sha256);
  if (opened === null) throw new GridError('OBJECT_MISSING', `The content of ${id} is missing.`);
  return opened.stream;
}

export function fileRoutes(app: FastifyInstance, context: InferenceContext): void {
  const { services } = context.args;

  void app.register(async (scope) => {
    const serve = createRouter(scope, context.args);
    scope.addContentTypeParser('multipart/form-data', { parseAs: 'buffer', bodyLimit: FILE_LIMIT }, (_request, body, done) =>
      done(null, body),
    );

    serve(
      'POST /v1/files',
      async ({ body, by, request, reply }) => {
        const parts = Buffer.isBuffer(body) ? await readMultipart(body, request.headers['content-type'] ?? '') : null;
        const file = parts?.find(({ name }) => name === 'file');
        if (parts === null || file === undefined)
          throw new GridError('BAD_REQUEST', "Missing required parameter: 'file'.", { path: 'file' });
        const others = parts.map(({ name }) => name).filter((name) => name !== 'file' && name !== 'purpose');
        void reply.headers(ignoredHeader(ignoredParts(others)));
        const purpose = parts.find(({ name }) => name === 'purpose')?.body.toString('utf8') ?? '';
        if (!PURPOSES.some((known) => known === purpose))
          throw new GridError('BAD_REQUEST', `Invalid value for 'purpose': supported: ${PURPOSES.join(', ')}.`, { path: 'purpose' });
        const { tenant, keyId: apiKey } = by;
        const sha256 = sha256Hex(file.body);
        const at = context.args.host.clock.wall();
        await admitBytes(services, tenant, { sha256, size: file.body.length }, at);
        try {
          return fileObject(
            await saveFile(context, {
              tenant,
              apiKey,
              owner: personName(by.name),
              purpose,
              filename: file.filename ?? 'file',
              bytes: file.body,
            }),
          );
        } finally {
          await releaseBytes(services, tenant, sha256, at);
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
