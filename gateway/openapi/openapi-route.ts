import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { openApiDocument } from './document.ts';

/** The document depends only on the version, so it needs no key. It is generated at the first request. */
export function openApiRoute(serve: Serve, { version }: Pick<GatewayArgs, 'version'>): void {
  let text: Buffer | undefined;
  serve('GET /api/openapi.json', ({ reply }) => {
    text ??= Buffer.from(JSON.stringify(openApiDocument(version)));
    return reply.type('application/json; charset=utf-8').send(text);
  });
}
