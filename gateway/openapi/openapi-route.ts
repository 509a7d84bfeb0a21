import type { FastifyInstance } from 'fastify';

import type { GatewayArgs } from '../context.ts';
import { openApiDocument } from './document.ts';

/** The document depends only on the version, so it needs no key. It is generated at the first request. */
export function openApiRoute(app: FastifyInstance, { version }: Pick<GatewayArgs, 'version'>): void {
  let text: Buffer | undefined;
  app.get('/api/openapi.json', (_request, reply) => {
    text ??= Buffer.from(JSON.stringify(openApiDocument(version)));
    return reply.type('application/json; charset=utf-8').send(text);
  });
}
