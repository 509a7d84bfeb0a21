import { z } from 'zod';

export const MAX_LANS = 16;
const Mac = z.string().regex(/^[0-9a-f]{2}(?::[0-9a-f]{2}){5}$/);

/** One interface of a machine. `router` is a hash of its default router's hardware address, which tells two sites with the same range apart. */
const Lan = z.object({ mac: Mac, subnet: z.cidrv4(), router: z.hex().max(16).optional() });
export type Lan = z.infer<typeof Lan>;

/** What the grid needs to wake a machine within its hours, or to wake others through it. */
export const WakeInfo = z.object({ lans: z.array(Lan).max(MAX_LANS), timeZone: z.string().regex(/^[ -~]{0,64}$/) });
export type WakeInfo = z.infer<typeof WakeInfo>;

/** Asks for one wake packet. For agents that report this subnet in their vitals. */
export const WakeMessage = z.strictObject({ type: z.literal('wake'), mac: Mac, subnet: z.cidrv4() });
export type WakeOrder = Pick<Lan, 'mac' | 'subnet'>;
