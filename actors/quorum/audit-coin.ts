import { sha256 } from '#runtime/identity/digest.ts';

/** The share of results accepted by reputation that a trusted device checks. */
export const AUDIT_SHARE = 0.02;

const SHA256_BLOCK_BYTES = 64;
const encoder = new TextEncoder();

/**
 * Draws the results that a trusted device audits. The draw depends on the grid's secret, so devices cannot predict it. It is made after the
 * result is committed, and is the same after a restart.
 *
 * It is HMAC-SHA-256 (RFC 2104) over job and shard, with the two pads computed once.
 */
export function auditCoin(secret: Uint8Array, share: number): (job: string, index: number) => boolean {
  const key = new Uint8Array(SHA256_BLOCK_BYTES);
  key.set(secret.length > SHA256_BLOCK_BYTES ? sha256(secret) : secret);
  const inner = key.map((byte) => byte ^ 0x36);
  const outer = key.map((byte) => byte ^ 0x5c);
  return (job, index) => {
    if (share <= 0) return false;
    const mac = sha256(Buffer.concat([outer, sha256(Buffer.concat([inner, encoder.encode(`audit ${job} ${index}`)]))]));
    return new DataView(mac.buffer, mac.byteOffset).getUint32(0) < share * 2 ** 32;
  };
}
