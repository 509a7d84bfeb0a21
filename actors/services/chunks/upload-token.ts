import { CHUNKED_UPLOADS, WHOLE_OUTPUTS } from '#contract/data/uploads.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';
import { batchHead, batchLength } from '#runtime/chunks/object-batch.ts';

/** The permission for a chunked upload or a batch, which travels in its URL with the grid's signature. */
export interface UploadGrant {
  readonly object: ObjectRef;
  readonly tenant: string;
  /** The submitter who alone may name the object afterwards. */
  readonly person?: string | undefined;
  /** Present if a device uploads an output of the tenant's work. */
  readonly work?: Omit<JobScope, 'tenant'>;
  /** Wall clock, ms. A session that has started by then may take any time. */
  readonly expiresAt: number;
}

export const UPLOAD_TTL_SECONDS = 3_600;

const signedBytes = (payload: string): Buffer => Buffer.from(`corpgrid.upload.v1\n${payload}`);

export function chunkedUploadUrl(key: KeyPair, grant: Omit<UploadGrant, 'expiresAt'>, at: number): string {
  const payload = Buffer.from(JSON.stringify({ ...grant, expiresAt: at + UPLOAD_TTL_SECONDS * 1_000 })).toString('base64url');
  return `${CHUNKED_UPLOADS}${grant.object.sha256}?token=${payload}.${Buffer.from(key.sign(signedBytes(payload))).toString('base64url')}`;
}

/** Stands for exactly these objects in this order, as the `object` of the grant for their batch. */
export function batchRef(refs: readonly ObjectRef[]): ObjectRef {
  return { sha256: sha256Hex(Buffer.concat(refs.map(batchHead))), size: batchLength(refs) };
}

/** The URL to which a device sends these outputs in one batch. */
export function batchUploadUrl(key: KeyPair, { tenant, pools, needsTrust }: JobScope, refs: readonly ObjectRef[], at: number): string {
  return chunkedUploadUrl(key, { object: batchRef(refs), tenant, work: { pools, needsTrust } }, at).replace('?', '/batch?');
}

/** The URL to which a device sends this output in one request. */
export function outputUploadUrl(key: KeyPair, { tenant, pools, needsTrust }: JobScope, { sha256, size }: ObjectRef, at: number): string {
  return chunkedUploadUrl(key, { object: { sha256, size }, tenant, work: { pools, needsTrust } }, at).replace(
    CHUNKED_UPLOADS,
    WHOLE_OUTPUTS,
  );
}

/** @throws GridError FORBIDDEN if an upload with this grant may no longer start */
export function checkUnexpired({ expiresAt }: UploadGrant, now: number): void {
  if (now >= expiresAt) throw new GridError('FORBIDDEN', 'this URL has expired', { fix: 'Request a new one from the grid.' });
}

/** @throws GridError FORBIDDEN unless the grid has signed the token for this object */
export function readUploadToken({ publicKey }: KeyPair, sha256: string, token: string): UploadGrant {
  const [payload = '', signature = ''] = token.split('.');
  if (verify(Buffer.from(signature, 'base64url'), signedBytes(payload), publicKey)) {
    const grant = JSON.parse(Buffer.from(payload, 'base64url').toString()) as UploadGrant;
    if (grant.object.sha256 === sha256) return grant;
  }
  throw new GridError('FORBIDDEN', 'this URL is not signed for an upload, or was altered', { fix: 'Request a signed URL from the grid.' });
}
