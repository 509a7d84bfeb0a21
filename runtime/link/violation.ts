import { Refusal } from '#runtime/actor/errors.ts';

/**
 * The peer violated the link's protocol, with a malformed frame, an impossible number or a size over the limit. The session ends with the
 * reason `protocol`, and the application receives this error for its log. It is never sent to the peer.
 */
export class LinkViolation extends Refusal {
  override readonly name = 'LinkViolation';

  constructor(message: string) {
    super('LINK_VIOLATION', message);
  }
}
