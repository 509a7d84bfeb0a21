import { expect, it } from 'vitest';

import { expectOk, TransferError } from '#agent/bundle/transfer.ts';
import { messageOf } from '#runtime/errors.ts';

const refusalOf = (body: string): Promise<unknown> =>
  expectOk(new Response(body, { status: 413 }), 'upload of the output').catch((error: unknown) => error);

it('names the body limit of a proxy', async () => {
  const error = await refusalOf('<html>');
  expect(error).toBeInstanceOf(TransferError);
  expect(messageOf(error)).toMatch(/a proxy .*client_max_body_size/);
  expect(error).toMatchObject({ failure: { code: 'transfer' } });
});

it('does not blame a proxy for the coordinator’s own limit', async () => {
  expect(messageOf(await refusalOf('{"code":"TOO_LARGE"}'))).toBe('upload of the output: the store answered 413');
});
