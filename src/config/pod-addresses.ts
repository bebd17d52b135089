/**
 * The addresses of a sidecar's Pod, separated by commas. It is no setting, so its name lacks the
 * prefix FENCING_PROXY_.
 */
export const POD_IPS_VARIABLE = 'FENCING_POD_IPS'
