<script lang="ts">
  import Button from '../parts/Button.svelte';
  import Dialog from '../parts/Dialog.svelte';
  import { counted } from '../parts/format.ts';
  import { countConversations } from './storage.ts';

  /** Asks before a sign-out that would delete conversations. */
  const { onsignout }: { onsignout: () => void } = $props();
  let dialog: Dialog;
  let conversations = $state(0);

  export function start(): void {
    conversations = countConversations();
    if (conversations === 0) onsignout();
    else dialog.open();
  }
</script>

<Dialog bind:this={dialog} title="Sign out?">
  {#snippet children(close)}
    <p>This deletes {counted(conversations, 'conversation')} of the playground. Only this browser has {conversations === 1 ? 'it' : 'them'}.</p>
    <div class="flow" style:justify-content="flex-end">
      <Button onclick={close}>Stay signed in</Button>
      <Button look="danger" onclick={onsignout}>Delete and sign out</Button>
    </div>
  {/snippet}
</Dialog>
