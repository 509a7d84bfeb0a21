<script lang="ts">
  import { onDestroy } from 'svelte';

  import type { DeviceSummary } from '#contract/api/live.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { clearOnReconnect } from '../../live/on-reconnect.ts';
  import type { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import Modal from '../../parts/Modal.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import DeviceForm from './DeviceForm.svelte';

  /** What an admin can do with one device. The parent shows the error of `action`. */
  const { device, action, onchanged }: { device: DeviceSummary; action: Action; onchanged: (device: DeviceSummary) => void } = $props();
  const { http, socket } = useSession();
  const may = useMay();
  onDestroy(clearOnReconnect(socket.connection, () => action.problem, () => action.clear()));

  let isEditing = $state(false);
  let graceSeconds = $state<number | null>(null);
  let drainDialog: Confirm;
  let revokeDialog: Confirm;

  async function send(verb: 'drain' | 'undrain' | 'revoke'): Promise<void> {
    onchanged(await http.deviceAction(device.id, verb, verb === 'drain' && graceSeconds !== null ? { graceSeconds } : undefined));
  }
</script>

{#if device.state !== 'revoked'}
  <div class="flow">
    {#if may('PUT /api/devices/:id')}<Button onclick={() => (isEditing = true)}>Edit</Button>{/if}
    {#if may('POST /api/devices/:id/drain')}
      <!-- One button for both, so that it keeps the focus. -->
      {const drains = $derived(device.drainOrdered === true)}
      <Button busy={action.busy} onclick={() => (drains ? action.run(() => send('undrain')) : drainDialog.open())}>{drains ? 'Resume work' : 'Drain'}</Button>
    {/if}
    {#if may('POST /api/devices/:id/revoke')}<Button onclick={() => revokeDialog.open()}>Revoke</Button>{/if}
  </div>
{/if}

<Confirm bind:this={drainDialog} title="Drain {device.name}?" confirm="Drain the device" look="solid" onconfirm={() => send('drain')}>
  <p>It gets no new work, and can be switched off when it is empty.</p>
  <NumberField label="Grace period in seconds" name="graceSeconds" hint="Work that has not finished after this time moves to other devices." placeholder="default: 120" min={0} step={1} bind:value={graceSeconds} />
</Confirm>
<Confirm bind:this={revokeDialog} title="Revoke {device.name}?" confirm="Revoke the device" onconfirm={() => send('revoke')}>
  <p>It is disconnected at once, and its running work moves to other devices. This cannot be undone: the machine can only join again as a new device.</p>
</Confirm>
{#if isEditing}
  <Modal title="Edit {device.name}" onclose={() => (isEditing = false)}>
    {#snippet children(close)}<DeviceForm {device} onsaved={onchanged} onclose={close} />{/snippet}
  </Modal>
{/if}
