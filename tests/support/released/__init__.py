"""Earlier releases and the data that they wrote."""
