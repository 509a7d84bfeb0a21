import { textOption } from '#bin/service/service-arguments.ts';
import type { ServiceSetup } from '#bin/service/service-commands.ts';

import { checkLogin, proxyCommand } from './proxy-command.ts';

/** `corpgrid proxy` as a service of the installation whose CLI is `entry`. */
export function proxyServiceSetup(entry: string, folder: string): ServiceSetup {
  return {
    command: proxyCommand,
    folder,
    entry,
    nodeArguments: (options) => [entry, 'proxy', ...options],
    check(given) {
      const url = textOption(given, '--url');
      const pin = textOption(given, '--pin');
      return checkLogin({ ...(url !== undefined && { url }), ...(pin !== undefined && { pin }) });
    },
  };
}
