import { z } from 'zod';

import { DeviceId, Signature } from '../primitives.ts';

/** The SHA-512 of an npm tarball, or the SHA-256 of another archive. */
export const Sha512 = z.string().regex(/^(?:[0-9a-f]{64}){1,2}$/, 'expected a SHA-512 or a SHA-256 in lower-case hex digits');

/** An enrolled device asks its coordinator to cache the packages of an engine. Repeating the request has no further effect. */
export const EngineRequest = z.strictObject({ device: DeviceId, packages: z.array(Sha512).min(1).max(400), signature: Signature });
export type EngineRequest = z.infer<typeof EngineRequest>;

/** `ready` is false while the coordinator is still downloading; the device asks again. */
export const EngineReply = z.object({ ready: z.boolean() });
export type EngineReply = z.infer<typeof EngineReply>;

/** What the device signs. */
export function engineRequestBytes({ device, packages }: Omit<EngineRequest, 'signature'>): Uint8Array {
  return new TextEncoder().encode(['corpgrid.engine.v1', device, ...packages].join('\n'));
}
