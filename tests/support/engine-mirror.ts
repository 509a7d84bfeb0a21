import fastifyStatic from '@fastify/static';
import Fastify from 'fastify';

/** Serves the engines' real archives on loopback. Give `environment` to the coordinator. It lacks the builds from GitHub. */
export async function startEngineMirror(): Promise<{ environment: Record<string, string>; close: () => Promise<void> }> {
  const app = Fastify({ forceCloseConnections: true });
  await app.register(fastifyStatic, { root: process.env['CORPGRID_TEST_ARCHIVES'] ?? '' });
  return { environment: { CORPGRID_ENGINE_MIRROR: await app.listen({ host: '127.0.0.1', port: 0 }) }, close: () => app.close() };
}
