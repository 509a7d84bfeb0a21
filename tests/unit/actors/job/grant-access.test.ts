import { expect, it } from 'vitest';

import { createAccessGranter } from '#actors/job/grant-access.ts';
import { createRecipient } from '#runtime/identity/encryption.ts';

it('encrypts secrets for a trusted device, and refuses an untrusted one even if placement chose it', async () => {
  const recipient = createRecipient();
  const secrets = [{ name: 'TOKEN', value: 'correct-horse' }];
  const findDevice = async (id: string) => ({ trusted: id === 'desk', capabilities: { access: { encryptionKey: recipient.publicKey } } });
  const grant = createAccessGranter({ store: { findDevice }, secrets: { read: async () => secrets } } as never, { now: () => 0 } as never);
  const grantTo = (device: string) =>
    grant({ id: 'job', tenant: 'art', spec: { secrets: ['TOKEN'] } } as never, { device, index: 0, fence: 1 } as never);

  const { credentials = new Uint8Array() } = await grantTo('desk');
  expect(Buffer.from(credentials).includes('correct-horse')).toBe(false);
  expect(JSON.parse(recipient.decrypt(credentials, 'job') ?? '')).toEqual({ secrets });
  await expect(grantTo('laptop')).rejects.toThrow('the device laptop may not receive the credentials');
});
