import type { IncomingMessage } from 'node:http';

import { sizeText } from '#contract/data/size-text.ts';
import { parseExactJson } from '#contract/inference/exact-json.ts';
import { isTooDeep } from '#contract/json-depth.ts';
import { isRecord } from '#contract/json-value.ts';
import { MAX_JSON_BYTES, tooDeep } from '#gateway/http/limits.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * Reads a request of the Responses API, and returns a body that neither stores a response nor refers to one. All users of the proxy share
 * one key, to which stored responses belong. The body is serialized again, so that the grid reads exactly what was checked.
 *
 * @throws GridError FORBIDDEN for a reference, BAD_REQUEST or TOO_LARGE
 */
export async function statelessBody(incoming: IncomingMessage): Promise<Buffer> {
  const body = await readJson(incoming);
  const { previous_response_id: previous, input } = body;
  const reference = [input].flat().findIndex((item) => isRecord(item) && item['type'] === 'item_reference');
  if (previous == null && reference < 0) return Buffer.from(JSON.stringify({ ...body, store: false }));
  throw new GridError('FORBIDDEN', 'Stored responses are not available through the proxy.', {
    path: previous == null ? `input[${reference}]` : 'previous_response_id',
    fix: "Send the whole conversation; many clients do so with 'store: false'.",
  });
}

async function readJson(incoming: IncomingMessage): Promise<Record<string, unknown>> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of incoming.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    size += chunk.length;
    if (size > MAX_JSON_BYTES)
      throw new GridError('TOO_LARGE', `The request body is larger than the limit of ${sizeText(MAX_JSON_BYTES)}.`);
    chunks.push(chunk);
  }
  const body = parseExactJson(Buffer.concat(chunks).toString());
  if (!isRecord(body)) throw new GridError('BAD_REQUEST', 'The request body is not a JSON object.');
  if (isTooDeep(body)) throw tooDeep();
  return body;
}
