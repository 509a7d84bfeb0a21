import { pinnedFetch } from '#runtime/net/pinned.ts';
import { type ApiRequest, type Verbs, verbsOf } from '#sdk/client/api/transport.ts';
import { createGridApi, type GridApi } from '#sdk/client/grid-api.ts';

export type PlainClient = GridApi & Verbs;

/** A client that states no level, like curl. The coordinators of all releases answer it. */
export function plainClient(url: string, key: string): PlainClient {
  async function open({ method = 'GET', path, body }: ApiRequest): Promise<Response> {
    const headers = { authorization: `Bearer ${key}`, ...(body !== undefined && { 'content-type': 'application/json' }) };
    const response = await pinnedFetch(new URL(path, url), { method, headers, ...(body !== undefined && { body: JSON.stringify(body) }) });
    if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
    return response;
  }
  const transport = {
    open,
    json: async (request: ApiRequest): Promise<unknown> => JSON.parse((await (await open(request)).text()) || 'null'),
  };
  return { ...createGridApi(transport), ...verbsOf(transport) };
}
