import type { Gateway } from '#gateway/gateway.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { protocol } from '#runtime/actor/protocol.ts';
import type { Log } from '#runtime/observe/log.ts';

interface CertificateArgs {
  /** Resolves to whether the certificate has changed. */
  readonly renewCertificate: () => Promise<boolean>;
  readonly gateway: Pick<Gateway, 'reloadTls'>;
  readonly log: Pick<Log, 'warn'>;
}

const CHECK_MS = 60_000;

/** Keeps the gateway's TLS certificate current. */
export const certificateActor = defineActor({
  protocol: protocol('certificate', {}),
  start(context, { renewCertificate, gateway, log }: CertificateArgs) {
    context.every(CHECK_MS, () =>
      context.pipe(renewCertificate(), (result) => {
        if (!result.ok) log.warn({ error: result.error }, 'the TLS certificate was not renewed; the present one stays in use');
        else if (result.value) gateway.reloadTls();
      }),
    );
    return {};
  },
});
