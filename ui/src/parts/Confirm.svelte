<script lang="ts">
  import { flushSync, type Snippet } from 'svelte';

  import Dialog from './Dialog.svelte';
  import Form from './Form.svelte';

  /** Asks before an action. The dialog closes when `onconfirm` succeeds, and shows the error when it fails. */
  interface Props {
    title: string;
    /** The label of the confirming button. */
    confirm: string;
    look?: 'solid' | 'danger';
    onconfirm: () => unknown;
    children: Snippet;
  }
  const { title, confirm, look = 'danger', onconfirm, children: body }: Props = $props();
  let dialog: Dialog;
  let openings = $state(0);

  export function open(): void {
    // A new form has no error from the last time.
    openings += 1;
    flushSync();
    dialog.open();
  }
</script>

<Dialog bind:this={dialog} {title}>
  {#snippet children(close)}
    {#key openings}
      <Form submit={confirm} {look} oncancel={close} onsubmit={() => Promise.resolve(onconfirm()).then(close)}>{@render body()}</Form>
    {/key}
  {/snippet}
</Dialog>
