import type { SignedRequest } from '#contract/primitives.ts';
import { restrictTo } from '#runtime/objects/signed-url.ts';

/** The attempts of a batch share most of their URLs and have one device, so each URL's last form is kept. */
const last = new WeakMap<SignedRequest, { readonly reader: string; readonly request: SignedRequest }>();

/** Ties every download URL in the command to the device and job that `reader` names. Commands share fields, so nothing is changed in place. */
export function restrictUrls<Command extends object>(command: Command, reader: string): Command {
  function restrict(request: SignedRequest): SignedRequest {
    const known = last.get(request);
    if (known?.reader === reader) return known.request;
    const made = restrictTo(reader, request);
    last.set(request, { reader, request: made });
    return made;
  }

  function visit(value: unknown): unknown {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
    const fields = value as Record<string, unknown>;
    let copy: Record<string, unknown> | undefined;
    for (const name in fields) {
      const field = fields[name];
      if (typeof field !== 'object' || field === null) continue;
      const next = name === 'get' && 'url' in field ? restrict(field as SignedRequest) : visit(field);
      if (next !== field) (copy ??= Object.assign(Array.isArray(value) ? [] : {}, fields))[name] = next;
    }
    return copy ?? value;
  }

  return visit(command) as Command;
}
