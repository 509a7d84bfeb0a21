<script lang="ts">
  import { type ComponentProps, onMount, setContext } from 'svelte';

  import Dialog from './Dialog.svelte';

  /**
   * A dialog that is open for as long as it is rendered, so its content starts fresh each time, except for a form's draft. `onclose` must remove it. By default a click
   * beside it does not close it: that would discard input, or a secret that is shown only once. `item` tells apart the drafts of
   * dialogs with one title.
   */
  const { item = '', ...props }: ComponentProps<typeof Dialog> & { onclose: () => void; item?: string } = $props();
  setContext('modal title', () => props.title + item);
  let dialog: Dialog;
  onMount(() => dialog.open());
</script>

<Dialog bind:this={dialog} dismissible={false} {...props} />
