import { WIN } from '#runtime/os/windows/declarations.ts';
import { encodeStruct, nativeCopy, type Pointer, Win32Error } from '#runtime/os/windows/win32.ts';

import { serveLaunch } from './serve-launch.ts';

/**
 * Starts one program in an AppContainer and a Job Object, which Node's `spawn` cannot do, and exits with its exit code. Killing the launcher
 * closes the job and so kills the program. Node in turn kills the launcher when the agent dies.
 */

const code = serveLaunch((win32, container, capability) => {
  const sid: [Pointer] = [null];
  const result = win32.call('DeriveAppContainerSidFromAppContainerName', container, sid);
  if (result !== 0) throw new Win32Error('DeriveAppContainerSidFromAppContainerName', result);
  // Without the capabilities of Windows the container has no network, not even loopback.
  const Sid = capability && nativeCopy(win32, Buffer.from(capability, 'hex'));
  const own = Sid && nativeCopy(win32, encodeStruct(win32, 'SID_AND_ATTRIBUTES', { Sid, Attributes: WIN.SE_GROUP_ENABLED }));
  const members = { AppContainerSid: sid[0], ...(own && { Capabilities: own, CapabilityCount: 1 }) };
  return [[WIN.PROC_THREAD_ATTRIBUTE_SECURITY_CAPABILITIES, encodeStruct(win32, 'SECURITY_CAPABILITIES', members)]];
});
// Converts the unsigned exit code of Windows to a signed 32-bit integer.
process.exit(code | 0);
