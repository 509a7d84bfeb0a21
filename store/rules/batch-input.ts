import { z } from 'zod';

import { parseJson } from '#contract/json-value.ts';

const WithTemporaryInput = z.object({ input_file_id: z.string(), metadata: z.object({ delete_input: z.literal('true') }) });

/** The file that goes with this update, because it closes a batch whose metadata asks for that. No client may be waiting at that time. */
export function spentInputOf({ open, body = '' }: { readonly open?: boolean; readonly body?: string | undefined }): string | undefined {
  return open === false ? WithTemporaryInput.safeParse(parseJson(body)).data?.input_file_id : undefined;
}
