import { z } from 'zod';

/** How the web UI previews the outputs while the job runs. */
export const View = z.strictObject({
  kind: z.literal('tiles'),
  /** Picture size in pixels; shard i renders tile (i % columns, floor(i / columns)) as 8-bit RGB rows. */
  width: z.number().int().min(1).max(16384),
  height: z.number().int().min(1).max(16384),
  tile: z.number().int().min(1).max(4096),
});
export type View = z.infer<typeof View>;
